"""Puts the files of hand-made volumes from an archive into the root directories of a data directory.

Irreversible: nothing is deleted. What is in their way is kept in the folder of its node.
"""

import os
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from kcore.contracts.holders import NODE_FOLDER
from kcore.env import Env
from knode.localvolumes import ownership, roots
from knode.localvolumes.store import run_operations
from knode.node.linux.userns import UserIdMode
from kubeling.cluster import holdings
from kubeling.cluster.errors import ClusterError


@dataclass(frozen=True, slots=True)
class UnpackedRoots:
    """A tree of `knode.localvolumes.roots` that waits beside its place."""

    tree: Path
    found: roots.Found

    @staticmethod
    def of(tree: Path, paths: Collection[str]) -> UnpackedRoots:
        """Find the volumes in a tree, which may come from a stranger. Raises ClusterError, OSError."""
        return UnpackedRoots(tree, holdings.search(tree, list(paths), sorted(os.listdir(tree))).found)

    def without(self, left: Collection[str], wanted: Collection[str]) -> UnpackedRoots:
        """Leave out the volumes at the paths `left`. Raises ClusterError if a wanted one has some of their files."""
        for ways in self.found.values():
            places = {path: PurePosixPath(way[-1]) for path, way in ways.items()}
            for path in sorted(places.keys() & left):
                for other in sorted(places.keys() & wanted):
                    if places[path].is_relative_to(places[other]) or places[other].is_relative_to(places[path]):
                        raise ClusterError(f'--leave: the volumes at {path} and {other} share files; leave both.')
        kept = {folder: {p: way for p, way in ways.items() if p in wanted} for folder, ways in self.found.items()}
        return UnpackedRoots(self.tree, {folder: ways for folder, ways in kept.items() if ways})

    async def put_in_place(self, data: Path, folders: Mapping[str, str], ids: UserIdMode | None, env: Env) -> list[str]:
        """Move the files into the folders of these new names, and return notes. Raises ClusterError, OSError."""
        notes = []
        for name, ways in self.found.items():
            if not NODE_FOLDER.fullmatch(folders[name]):
                raise ClusterError(f'the file is damaged: {folders[name]!r} is no folder of a node.')
            folder = data / folders[name]
            aside = folder / '.replaced' / f'{env.clock.wall():%Y%m%d-%H%M%S.%f}'
            places = [place for way in ways.values() for place in way]
            [result] = await run_operations(('graft', str(self.tree / name), str(folder), places, str(aside)), ids=ids)
            if 'error' in result:
                raise ClusterError(f'the hand-made volumes cannot be moved into {folder}: {result["error"]}.')
            if ids is UserIdMode.TRACED:
                ownership.record_tracing(folder)
            if result['kept']:
                notes.append(f'The earlier files of the hand-made volumes of {folder.name} are kept in {aside}.')
        return notes
