"""Unpacked layers on disk. Each has the changes to the layers below it.

    <root>/lock                              locks between the agents that share the store
    <root>/layers-<ids>/<name>/fs            a layer; file owners depend on the kind of user ids
    <root>/layers-<ids>/<name>/layer.json    its digests, its size and the checksum of its files
    <root>/drafts/<owner>/…                  work in progress, removed when that agent starts
    <root>/blobs/<name>-<digest>             packed layers, complete or partial

With namespaces a layer is the upper directory of an overlay. `layers-traced` has plain layers (see `plain`).

A draft becomes a layer by a rename, after its digest is verified and its files are synced. A kill or a power loss
therefore leaves a whole layer or none. Only the agent's user may enter these directories: images have set-uid files.

An agent reads each layer once before it first uses it. A damaged layer is renamed, because containers may be running on
it. It then counts as missing, and the next sweep removes it.
"""

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import asdict, dataclass
from functools import partial
from pathlib import Path
from typing import Any

import structlog

from kcore import presence
from kcore.env import Env
from kcore.statefile import Damaged, read_state, write_state
from knode.images.layers import limits, operations, unpacker
from knode.images.layers.lock import held
from knode.images.layers.overlay import FILES
from knode.node.linux.inheritance import pass_nothing_on
from knode.node.linux.userns import UserIdMode

log = structlog.get_logger('knode.layers')

NAME_CHARS = 24
"""Length of a layer's directory name. 127 of them must fit into the options of one mount."""
METADATA = 'layer.json'
RECORDS = 'records'
"""The lock under which images are recorded and layers removed."""


@dataclass(frozen=True, slots=True)
class Layer:
    """A layer. chain: its digest together with all layers below. diff_id: the digest of its uncompressed archive."""

    chain: str
    diff_id: str
    below: tuple[str, ...] = ()
    """The chain ids of the layers below, topmost first."""


class LayerStore:
    """The unpacked layers that the nodes of a machine share. Methods raise ImageError and OSError."""

    def __init__(self, env: Env, root: Path, owner: str, ids: UserIdMode) -> None:
        """Use the layer store in the directory `root`.

        owner: name of the node, unique among those that share the store.
        """
        self._env = env
        self.root = root
        self._ids = ids
        self.directory = root / f'layers-{ids}'
        self._drafts = root / 'drafts' / owner
        self._blobs = root / 'blobs'
        self._verified: set[str] = set()

    async def prepare(self) -> None:
        """Remove the drafts of an earlier agent, and check that the kernel mounts overlays here if they are needed."""
        await self.remove(self._list(self._drafts))
        for directory in (self.directory, self._blobs, self._drafts):
            self._env.disk.mkdir(directory)
            pass_nothing_on(directory)
            directory.chmod(0o700)
        if self._ids is UserIdMode.TRACED:
            return
        async with self.draft() as draft:
            await unpacker.call(self._ids, partial(operations.probe, str(draft)))

    def lock(self, name: str) -> AbstractAsyncContextManager[int]:
        """The lock between agents for RECORDS or for a chain id."""
        return held(self.root / 'lock', name)

    def path(self, chain: str) -> Path:
        """The directory with the files of a layer."""
        return self.directory / name_of(chain) / FILES

    def has(self, chain: str) -> bool:
        return self._metadata(chain).get('chain') == chain

    def _metadata(self, chain: str) -> dict[str, Any]:
        try:
            return read_state(self._env.disk, self.path(chain).with_name(METADATA))
        except FileNotFoundError, Damaged:
            return {}

    async def verify(self, chains: Sequence[str]) -> list[str]:
        """Check the layers that this agent has not checked yet. Returns the damaged ones, which it has set aside."""
        damaged = []
        for chain in chains:
            if chain not in self._verified and presence.exists(self.path(chain).parent):
                async with self.lock(chain):
                    if chain not in self._verified and not await self._is_intact(chain):
                        self._set_aside(chain)
                        damaged.append(chain)
        return damaged

    async def _is_intact(self, chain: str) -> bool:
        directory = self.path(chain).parent
        metadata = self._metadata(chain)
        if metadata.get('chain') != chain:
            return False
        found = await unpacker.call(self._ids, partial(operations.check, str(directory)))
        if found != metadata.get('checksum', found):  # a full disk may have kept a migration from adding it
            return False
        self._verified.add(chain)
        return True

    def _set_aside(self, chain: str) -> None:
        directory = self.path(chain).parent
        if presence.exists(directory):
            log.warning('layer is damaged', directory=str(directory))
            self._env.disk.rename(directory, self.directory / f'damaged-{self._env.new_uid()[:8]}')

    def blob(self, chain: str, digest: str) -> Path:
        """The download target of a layer. The same layer may be packed in several ways."""
        return self._blobs / f'{name_of(chain)}-{name_of(digest)}'

    @asynccontextmanager
    async def draft(self) -> AsyncIterator[Path]:
        """A temporary directory on the store's file system."""
        draft = self._draft_name()
        draft.mkdir(0o700)
        try:
            yield draft
        finally:
            await self.remove([draft])

    async def unpack(self, layer: Layer, blob: Path) -> None:
        """Unpack a blob into the store. The caller holds the layer's lock."""
        packed = os.stat(blob).st_size
        async with self.draft() as draft:
            request = operations.Unpacking(
                ids=self._ids,
                layers=str(self.directory),
                draft=str(draft),
                blob=str(blob),
                diff_id=layer.diff_id,
                below=[name_of(chain) for chain in layer.below],
                bytes_max=limits.bytes_max(packed),
                entries_max=limits.entries_max(packed),
            )
            applied = await unpacker.call(self._ids, partial(operations.unpack, request))
            self._add(layer, draft, applied)
        log.info('layer unpacked', layer=layer.diff_id, packed=packed, **applied)

    async def convert(self, layer: Layer) -> bool:
        """Take a layer over from the store of the other sandbox, if that has it intact. The caller holds its lock."""
        is_traced = self._ids is UserIdMode.TRACED
        for ids in (UserIdMode.ROOT, UserIdMode.RANGE, UserIdMode.SINGLE) if is_traced else (UserIdMode.TRACED,):
            other = LayerStore(self._env, self.root, self._drafts.name, ids)
            if not await other._is_intact(layer.chain):
                continue
            async with self.draft() as draft:
                below = [name_of(chain) for chain in layer.below]
                old = str(other.path(layer.chain))
                work = partial(
                    operations.convert,
                    old,
                    ids,
                    ids=self._ids,
                    draft=str(draft),
                    layers=str(self.directory),
                    below=below,
                )
                # Only a process in the user namespace sees the true owners, and the checksum depends on that view.
                applied = await unpacker.call(ids if is_traced else self._ids, work)
                applied['checksum'] = await unpacker.call(self._ids, partial(operations.check, str(draft)))
                self._add(layer, draft, applied)
            return True
        return False

    def _add(self, layer: Layer, draft: Path, applied: dict[str, int]) -> None:
        write_state(self._env.disk, draft / METADATA, {**asdict(layer), **applied})
        self._set_aside(layer.chain)  # its metadata were damaged after it was verified
        self._env.disk.rename(draft, self.path(layer.chain).parent)
        self._verified.add(layer.chain)

    async def sweep(self, used: Callable[[], set[str]]) -> int:
        """Remove layers that belong to no image, and downloads of pulls that have ended. Returns the bytes freed.

        used:  returns the chain ids of all images and pulls of all nodes. No node can add one during the call.
        """
        freed = 0
        unused = list[Path]()
        async with self.lock(RECORDS):
            kept = {name_of(chain) for chain in used()}
            for blob in self._list(self._blobs):
                if blob.name[:NAME_CHARS] not in kept:
                    freed += blob.stat().st_size
                    blob.unlink()
            # Layers with a single id remain from the time before the node had `newuidmap`, or had namespaces.
            for directory in {
                self.directory,
                self.root / f'layers-{UserIdMode.SINGLE}',
                self.root / f'layers-{UserIdMode.TRACED}',
            }:
                for layer in self._list(directory):
                    if layer.name not in kept:
                        unused.append(self._draft_name())
                        self._env.disk.rename(layer, unused[-1])
        return freed + await self.remove(unused)

    async def remove(self, paths: Sequence[Path]) -> int:
        """Delete these directories, and return the bytes freed."""
        return await unpacker.remove_trees(self._ids, paths)

    def _draft_name(self) -> Path:
        return self._drafts / self._env.new_uid()[:8]

    def _list(self, directory: Path) -> list[Path]:
        return [directory / name for name in self._env.disk.listdir(directory)]


def name_of(digest: str) -> str:
    return digest.removeprefix('sha256:')[:NAME_CHARS]
