"""The files of hand-made volumes in the root directories of private nodes, for whatever copies a cluster.

They travel as one tree in the shape of a data directory, `FOLDER/root/PATH`. It has each volume's files, the links on
the way to them, and the directories above both. So volumes may nest or repeat. No link is followed out of a root.
"""

import errno
import os
import stat
from collections.abc import Iterable, Sequence
from pathlib import Path, PurePosixPath
from typing import Any, NamedTuple

from kcore.contracts.holders import NODE_FOLDER, ROOT, is_of_each_node, roots_in
from knode.localvolumes import trees
from knode.node.linux.walk import LINKS_MAX

Found = dict[str, dict[str, list[str]]]
"""For each folder, the volumes' paths that exist in its root. Each has the links on its way, and last its own place."""
NAME = '.roots'
"""The name of the tree among the volumes of an export."""


class Selection(NamedTuple):
    """A directory with the folders of nodes, and what to read of it."""

    directory: str
    found: Found

    @property
    def only(self) -> trees.Only:
        return trees.only_these(
            f'{folder}/{ROOT}{place}' for folder, ways in self.found.items() for way in ways.values() for place in way
        )

    @property
    def paths(self) -> list[str]:
        return sorted({path for ways in self.found.values() for path in ways})

    @property
    def mounted(self) -> list[str]:
        """The paths to which the volumes of pods lead."""
        places = self.found.items()
        return [f'{self.directory}/{folder}/{ROOT}{way[-1]}' for folder, ways in places for way in ways.values()]


def folders_beside(node: Path) -> list[str]:
    """The folders whose volumes the pods of a node may use: its own, and those of its cluster's data directory."""
    return sorted({node.name, *(roots_in(node.parent) if NODE_FOLDER.fullmatch(node.name) else ())})


def find(directory: str, folders: Sequence[str], paths: Sequence[str]) -> dict[str, Any]:
    """Look for these paths in the roots of a directory's folders. The result's `found` is a `Found`. Raises OSError."""
    found: Found = {}
    for folder in folders:
        root = f'{directory}/{folder}/{ROOT}'
        for own in (os.path.dirname(root), root):
            if stat.S_ISLNK(_mode(own)):
                raise OSError(errno.ENOTDIR, "it is a link, and must be a node's own directory", own)
        ways = {path: way for path in paths if (way := _way_to(root, path))}
        if ways:
            found[folder] = ways
    return {'found': found}


def _way_to(root: str, path: str) -> list[str]:
    """The links that lead to a path in a root, then its place. Empty unless that is a volume's directory or file."""
    place = PurePosixPath('/')
    links: list[PurePosixPath] = []
    waiting = path.split('/')
    while waiting:
        name = waiting.pop(0)
        step = place.parent if name == '..' else place / name
        mode = _mode(f'{root}{step}')
        if stat.S_ISLNK(mode) and len(links) < LINKS_MAX:
            links.append(step)
            target = os.readlink(f'{root}{step}')
            waiting[:0] = target.split('/')
            place = PurePosixPath('/') if target.startswith('/') else place
        elif stat.S_ISDIR(mode) or (stat.S_ISREG(mode) and not waiting):
            place = step
        else:
            return []
    way = (*links, place)
    return [] if any(map(is_of_each_node, way)) else [*map(str, way)]


def _mode(path: str) -> int:
    try:
        return os.lstat(path).st_mode
    except FileNotFoundError, NotADirectoryError:
        return 0


def graft(source: str, folder: str, places: Iterable[str], aside: str) -> dict[str, Any]:
    """Move places from the root of the folder `source` to that of another folder. No pod may run in either.

    What is in their way moves to the same place below `aside`, and the result's `kept` names it. Raises OSError.
    """
    kept = []

    def set_aside(path: str) -> None:
        kept.append(aside + path.removeprefix(ROOT))
        os.makedirs(os.path.dirname(kept[-1]), 0o700, exist_ok=True)
        os.rename(f'{folder}/{path}', kept[-1])

    def move(path: str, below: trees.Only) -> None:
        old = f'{source}/{path}'
        new = f'{folder}/{path}'
        mode = _mode(new)
        is_merged = below is not None and stat.S_ISDIR(mode)
        if mode and not is_merged:
            set_aside(path)
        if below is None:
            os.rename(old, new)
            return
        if not is_merged:
            os.mkdir(new, 0o700)
        for name, only in below.items():
            move(f'{path}/{name}', only)
        if not is_merged:
            with trees.opened(old, os.O_PATH | os.O_NOFOLLOW) as fd:
                trees.set_attributes(new, trees.attributes_of(trees.Entry(path, fd, os.fstat(fd))))

    os.makedirs(folder, 0o700, exist_ok=True)
    move(ROOT, trees.only_these(places))
    return {'kept': kept}
