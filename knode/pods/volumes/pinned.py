"""Keeps the subPath of a ConfigMap or Secret for a traced container, which reaches its files by their paths.

An update of the volume deletes the old files. A real mount keeps them open; here hard links do. The tracer holds a
mount's source open too, but that of a pod which has outlived upgrades may not.
"""

import os
import shutil
from collections.abc import Collection, Sequence
from dataclasses import replace
from pathlib import Path

from kcore import presence
from knode.images.layers.removal import remove_tree
from knode.runtime.driver import Mount

PINNED = '.pinned'
"""The directory of the links. It lies beside the volume, so those of a Secret stay in memory."""


def pin(mounts: Sequence[Mount], updated: Collection[str], container: str) -> list[Mount]:
    """The mounts, with a lasting source for each subPath of the volumes at the paths `updated`. Raises OSError."""
    return [
        _linked(mount, f'{container}.{number}') if mount.sub_path and mount.source in updated else mount
        for number, mount in enumerate(mounts)
    ]


def _linked(mount: Mount, name: str) -> Mount:
    volume = Path(mount.source).resolve()
    directory = volume.parent / PINNED / name
    remove_tree(directory)  # of the container's previous attempt
    directory.mkdir(parents=True)
    original = (volume / mount.sub_path).resolve()
    if presence.is_dir(original):
        shutil.copytree(original, directory / 'content', copy_function=_link)
    else:
        os.link(original, directory / 'content', follow_symlinks=False)
    return replace(mount, source=str(directory / 'content'), sub_path='')


def _link(source: str, target: str) -> None:
    os.link(os.path.realpath(source), target, follow_symlinks=False)
