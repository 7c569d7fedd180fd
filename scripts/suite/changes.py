"""The files of a checkout that have changed."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path


def changed_files(checkout: Path, since: str) -> list[str]:
    """The files that are new, edited or deleted since the merge base with a commit, whether committed or not.

    A renamed file counts with both its paths. Raises CalledProcessError, or OSError without Git.
    """

    def listed(*words: str) -> list[str]:
        output = subprocess.check_output(['git', *words], cwd=checkout)
        return [os.fsdecode(name) for name in output.split(b'\0') if name]

    changed = listed('diff', '-z', '--name-only', '--no-renames', '--merge-base', '--end-of-options', since, '--')
    untracked = listed('ls-files', '-z', '--others', '--exclude-standard')
    return sorted(changed + untracked)
