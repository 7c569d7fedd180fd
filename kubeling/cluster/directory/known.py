"""The user's data directories whose clusters have no claim on this machine: those in containers, and all on macOS.

Each has a link in ~/.local/share/kubeling/clusters.
"""

import contextlib
import hashlib
import os
from pathlib import Path

from kcore.env import Env
from kcore.folders import user_folder


def _folder() -> Path:
    return user_folder('XDG_DATA_HOME', '.local/share') / 'clusters'


def add(data: Path, env: Env) -> None:
    """Remember a directory, and forget those that no longer exist. Raises OSError."""
    folder = _folder()
    env.disk.mkdir(folder)
    for link in folder.iterdir():
        if not os.path.exists(link):
            link.unlink(missing_ok=True)
    with contextlib.suppress(FileExistsError):
        (folder / hashlib.sha256(os.fsencode(data)).hexdigest()[:16]).symlink_to(data)


def directories(env: Env) -> list[Path]:
    """The remembered directories that exist. A user without a readable home has none."""
    try:
        links = [_folder() / name for name in env.disk.listdir(_folder())]
    except OSError, RuntimeError:
        return []
    return sorted({link.resolve() for link in links if os.path.isdir(link)})
