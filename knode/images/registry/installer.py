"""Adds an image to the store: fetches its missing layers in parallel, unpacks them in order, and records it.

Agents that share a store lock each layer, so only one of them fetches it.

Irreversible: `sweep` removes layers by the records and leases of all nodes, read under the lock. It removes none while
one of those is damaged.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

import structlog

from kcore.env import is_full
from kcore.tasks import causes, start
from knode.images.layers.store import RECORDS, Layer, LayerStore
from knode.images.reference import Reference
from knode.images.registry.progress import Progress
from knode.images.registry.records import Records, StoredImage
from knode.node.errors import ImageError

log = structlog.get_logger('knode.images')


@dataclass(frozen=True, slots=True)
class Incoming:
    """An image that is about to be installed, from a registry or an upload."""

    image: StoredImage
    references: Sequence[Reference]
    digest: str
    sizes: Sequence[int]
    """Packed size of each layer."""
    fetch: Callable[[int], Awaitable[Path]]
    """Returns a file with the packed layer of that index. The installer removes it."""
    marks: Callable[[], Sequence[str]] = tuple
    """Returns the `Login.marks` of the logins that the downloads have needed."""


@dataclass(frozen=True, slots=True)
class Installer:
    """Adds images to a node's layer store and to its records."""

    store: LayerStore
    records: Records

    async def install(self, incoming: Incoming, progress: Progress) -> StoredImage:
        """Add an image to the store. Raises ImageError and OSError.

        Partial work stays for the next attempt, unless it has filled the disk.
        """
        try:
            async with self.store.lock(RECORDS):
                lease = self.records.lease(incoming.image)
            try:
                await self._add_layers(incoming, progress)
                async with self.store.lock(RECORDS):
                    return self.records.put(incoming.image, incoming.references, incoming.digest, incoming.marks())
            finally:
                lease.unlink()
        except OSError as e:
            if is_full(e):
                await self.sweep()
            raise

    async def convert_loaded(self) -> None:
        """Convert the loaded images that the node had with the other sandbox. One that fails counts as missing."""
        for image in self.records.all():
            try:
                for index in self.missing(image.chain) if image.loaded else ():
                    layer = _layer(image, index)
                    async with self.store.lock(layer.chain):
                        if not (self.store.has(layer.chain) or await self.store.convert(layer)):
                            break
            except (ImageError, OSError) as e:
                log.warning('image not converted', image=image.id, err=str(e), repair='repeat `kctl image load`')

    async def sweep(self) -> int:
        """Remove the layers that no node needs, if all records are known. Returns the bytes freed."""
        if self.records.are_incomplete():
            return 0
        return await self.store.sweep(self.records.chains_in_use)

    def missing(self, chain: Sequence[str]) -> list[int]:
        """Indexes of the layers that the store does not have."""
        return [index for index, layer in enumerate(chain) if not self.store.has(layer)]

    async def _add_layers(self, incoming: Incoming, progress: Progress) -> None:
        await self.store.verify(incoming.image.chain)
        missing = self.missing(incoming.image.chain)
        progress.done = progress.unpacked = 0  # a mirror may have failed half-way
        progress.layers = len(missing)
        progress.total = sum(incoming.sizes[index] for index in missing)
        try:
            async with asyncio.TaskGroup() as group:
                below: asyncio.Task[None] | None = None
                for index in missing:
                    below = start(group, f'layer {index}', self._add_layer(incoming, index, below, progress))
        except ExceptionGroup as e:
            raise causes(e)[0] from e

    async def _add_layer(
        self, incoming: Incoming, index: int, below: asyncio.Task[None] | None, progress: Progress
    ) -> None:
        layer = _layer(incoming.image, index)
        async with self.store.lock(layer.chain):
            if self.store.has(layer.chain):  # another pull was first
                progress.add(incoming.sizes[index])
            else:
                blob = await incoming.fetch(index)
                if below is not None:
                    await below
                try:
                    await self.store.unpack(layer, blob)
                except ImageError as e:
                    raise ImageError(f'failed to extract layer {layer.diff_id}: {e}') from e
                finally:
                    blob.unlink()
        progress.unpacked += 1


def _layer(image: StoredImage, index: int) -> Layer:
    return Layer(image.chain[index], image.config.diff_ids[index], image.chain[:index][::-1])
