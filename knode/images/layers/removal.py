"""Removes directory trees that containers have written to."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from knode.node.linux import userns

PROGRAM = str(Path(__file__).with_name('__main__.py'))


def remove_tree(path: Path) -> None:
    """Remove a directory tree, if it exists. Blocks, and raises OSError.

    Containers leave files of subordinate users, directories without permissions and trees of any depth. The program
    that removes layers takes care of those, as root of a user namespace.
    """
    try:
        shutil.rmtree(path)
    except (OSError, RecursionError) as e:
        if not os.path.lexists(path):
            return
        ids = userns.available() or userns.Ids.ROOT
        request = json.dumps({'operation': 'delete', 'ids': ids, 'paths': [str(path)], 'import_path': sys.path})
        argv = [sys.executable, '-I', PROGRAM]
        done = subprocess.run(argv, input=request, capture_output=True, text=True, check=False)  # noqa: S603
        if os.path.lexists(path):
            raise OSError(f'{path} cannot be removed: {e}; {done.stdout.strip()}{done.stderr.strip()}') from e
