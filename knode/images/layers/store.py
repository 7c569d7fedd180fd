"""Unpacked layers on disk. Each is the upper directory of an overlay over the layers below it.

    <root>/lock                              locks between the agents that share the store
    <root>/layers-<ids>/<name>/fs            a layer; file owners depend on the kind of user ids
    <root>/layers-<ids>/<name>/layer.json    its digests and size
    <root>/drafts/<owner>/…                  work in progress, removed when that agent starts
    <root>/blobs/<name>-<digest>             packed layers, complete or partial

A draft becomes a layer by a rename, after its digest is verified and its files are synced. A kill or a power loss
therefore leaves a whole layer or none. Only the agent's user may enter these directories: images have set-uid files.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import asdict, dataclass
from pathlib import Path

import orjson
import structlog

from kcore.env import Env
from knode.images.layers import limits, unpacker
from knode.images.layers.lock import held
from knode.images.layers.overlay import FILES
from knode.userns import Ids

log = structlog.get_logger('knode.layers')

NAME_CHARS = 24
"""Length of a layer's directory name. 127 of them must fit into the options of one mount."""
METADATA = 'layer.json'
RECORDS = 'records'
"""The lock under which images are recorded and layers removed."""


@dataclass(frozen=True, slots=True)
class Layer:
    """chain: digest of the layer together with all below it. diff_id: digest of its own uncompressed tar archive."""

    chain: str
    diff_id: str
    below: tuple[str, ...] = ()
    """Chain ids, the topmost first."""


class LayerStore:
    """Methods raise ImageError and OSError."""

    def __init__(self, env: Env, root: Path, owner: str, ids: Ids) -> None:
        """owner: name of the node, unique among those that share the store."""
        self._env, self.root, self._ids = env, root, ids
        self._layers, self._drafts, self._blobs = root / f'layers-{ids}', root / 'drafts' / owner, root / 'blobs'

    async def prepare(self) -> None:
        """Remove the drafts of an earlier agent, and check that the kernel mounts overlays here."""
        await self.remove(self._list(self._drafts))
        for directory in (self._layers, self._blobs, self._drafts):
            self._env.disk.mkdir(directory)
            directory.chmod(0o700)
        async with self.draft() as draft:
            await unpacker.call(self._env, self._ids, 'probe', draft=str(draft))

    def lock(self, name: str) -> AbstractAsyncContextManager[int]:
        """name: RECORDS or a chain id."""
        return held(self.root / 'lock', name)

    def path(self, chain: str) -> Path:
        """The layer's files."""
        return self._layers / name_of(chain) / FILES

    def has(self, chain: str) -> bool:
        try:
            return bool(orjson.loads(self._env.disk.read(self.path(chain).with_name(METADATA)))['chain'] == chain)
        except FileNotFoundError:
            return False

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
        """The caller holds the layer's lock."""
        packed = os.stat(blob).st_size
        async with self.draft() as draft:
            applied = await unpacker.call(
                self._env, self._ids, 'unpack', layers=str(self._layers), draft=str(draft), blob=str(blob),
                diff_id=layer.diff_id, below=[name_of(chain) for chain in layer.below],
                bytes_max=limits.bytes_max(packed), entries_max=limits.entries_max(packed),
            )  # fmt: skip
            self._env.disk.replace(draft / METADATA, orjson.dumps({**asdict(layer), **applied}))
            self._env.disk.rename(draft, self.path(layer.chain).parent)
        log.info('layer unpacked', layer=layer.diff_id, packed=packed, **applied)

    async def sweep(self, used: Callable[[], set[str]]) -> int:
        """Remove layers that belong to no image, and downloads of pulls that have ended. Returns the bytes freed.

        used:  returns the chain ids of all images and pulls of all nodes. No node can add one during the call.
        """
        freed, unused = 0, list[Path]()
        async with self.lock(RECORDS):
            kept = {name_of(chain) for chain in used()}
            for blob in self._list(self._blobs):
                if blob.name[:NAME_CHARS] not in kept:
                    freed += blob.stat().st_size
                    blob.unlink()
            # Layers with a single id remain from the time before `newuidmap` was installed.
            for directory in {self._layers, self.root / f'layers-{Ids.SINGLE}'}:
                for layer in self._list(directory):
                    if layer.name not in kept:
                        unused.append(self._draft_name())
                        self._env.disk.rename(layer, unused[-1])
        return freed + await self.remove(unused)

    async def remove(self, paths: Sequence[Path]) -> int:
        """Returns the bytes freed."""
        return await unpacker.remove_trees(self._env, self._ids, paths)

    def _draft_name(self) -> Path:
        return self._drafts / self._env.new_uid()[:8]

    def _list(self, directory: Path) -> list[Path]:
        return [directory / name for name in self._env.disk.listdir(directory)]


def name_of(digest: str) -> str:
    return digest.removeprefix('sha256:')[:NAME_CHARS]
