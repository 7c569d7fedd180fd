"""Removes directory trees that containers have written to."""

import os
import shutil
from functools import partial
from pathlib import Path

from knode.images.layers import tree
from knode.node.linux import userns
from knode.node.linux.asroot import ChildFailed, RootCall


def remove_tree(path: Path) -> None:
    """Remove a directory tree, if it exists. Blocks, and raises OSError.

    Containers leave files of subordinate users, directories without permissions and trees of any depth. A child process
    removes those, as root of the containers' user namespace.
    """
    try:
        shutil.rmtree(path)
    except (OSError, RecursionError) as e:
        if not os.path.lexists(path):
            return
        try:
            RootCall(userns.best_user_id_mode(), partial(tree.remove, str(path))).run_blocking()
        except (OSError, ChildFailed) as failure:
            if os.path.lexists(path):
                raise OSError(f'{path} cannot be removed: {e}; {failure}') from e
        if os.path.lexists(path):
            raise OSError(f'{path} cannot be removed: {e}') from e
