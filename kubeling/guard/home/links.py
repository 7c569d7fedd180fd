"""A substitute for the home folder with a link to each of its entries, where no filter can cover a file.

Programs that follow no links, or that find the home folder without HOME, notice the difference.
"""

import os
import shutil
from collections.abc import Mapping
from pathlib import Path

from kubeling.guard.home.cover import Cover, home_of


def with_other_home(environment: Mapping[str, str], cover: Cover, home: Path) -> dict[str, str]:
    """An environment in whose home folder each covered file is its cover. Raises OSError.

    home:  the folder for the links. It may exist from an earlier call.
    """
    real = home_of(environment)
    if str(real / '.kube/config') not in cover.files:
        return dict(environment)
    (home / '.kube').mkdir(parents=True, exist_ok=True)
    for entry in (*real.iterdir(), *(real / '.kube').iterdir()):
        link = home / entry.relative_to(real)
        if not os.path.lexists(link):
            link.symlink_to(cover.files.get(str(entry), entry))
    return {**environment, 'HOME': str(home)}


def keep_new_entries(home: Path, real: Path) -> None:
    """Copy to the real home folder what a command has put into that of `with_other_home`. Raises OSError."""
    for entry in (*home.iterdir(), *home.glob('.kube/*')) if home.exists() else ():
        name = entry.relative_to(home)
        target = real / name
        if str(name) in {'.kube', '.kube/config'} or (entry.is_symlink() and os.path.lexists(target)):
            continue
        if entry.is_dir() and not entry.is_symlink():
            shutil.copytree(entry, target, symlinks=True, dirs_exist_ok=True)
        elif entry.is_file() or (entry.is_symlink() and entry.readlink() != target):
            shutil.copy2(entry, target, follow_symlinks=False)
