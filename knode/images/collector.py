"""Removes images that no container uses when the disk is nearly full.

Runs every five minutes, and before pods are evicted for disk pressure. The least recently used images go first.
Source: pkg/kubelet/images/image_gc_manager.go.

Irreversible: an image is removed only if no pod's record names it, and none before the adopted pods are listed and
reported. The same holds for `kctl image`.
"""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import NoReturn, Protocol

import structlog

from kcore import presence, routine
from kcore.env import Env
from knode.images.store import ImageOnDisk, ImageStore, InUse
from knode.node.config import NodeConfig
from knode.node.errors import ImageError, ImageGcFailed, os_text

log = structlog.get_logger('knode.images')

PERIOD_S = 300.0
EVERYTHING = 1 << 62
"""A number of bytes that is more than any disk has."""


@dataclass(frozen=True, slots=True)
class GcPolicy:
    """The thresholds of image garbage collection."""

    high_percent: int
    """Disk usage at which collection starts; 100 turns it off."""
    low_percent: int
    """Disk usage at which collection stops."""
    minimum_age_s: float
    """The time for which an image must have been unused before it may be removed."""
    maximum_age_s: float = 0.0
    """An image that is unused for longer is removed at any disk usage; 0 turns this off."""

    @classmethod
    def of(cls, config: NodeConfig) -> GcPolicy:
        return cls(
            config.image_gc_high_threshold,
            config.image_gc_low_threshold,
            config.minimum_image_ttl_s,
            config.maximum_image_ttl_s,
        )


def excess(available: int, capacity: int, policy: GcPolicy) -> int:
    """The number of bytes that garbage collection has to free at this disk usage."""
    if policy.high_percent == 100 or 100 - available * 100 // capacity < policy.high_percent:
        return 0
    return max(0, capacity * (100 - policy.low_percent) // 100 - available)


class Counters(Protocol):
    """The metrics of image garbage collection."""

    def image_collected(self, reason: str) -> None: ...


class ImageCollector:
    """Removes unused images. warn: emits a Warning event for the node, given a reason and a message."""

    def __init__(
        self,
        env: Env,
        store: ImageStore,
        policy: GcPolicy,
        *,
        in_use: InUse,
        metrics: Counters,
        warn: Callable[[str, str], None],
    ) -> None:
        self._env = env
        self._store = store
        self._policy = policy
        self._in_use = in_use
        self._metrics = metrics
        self._warn = warn
        self._failed = False
        """Whether the previous collection failed."""
        self.disk: Callable[[Path], tuple[int, int]] = _disk

    async def run(self) -> NoReturn:
        for text in self._store.registry.records.damage if self._store.registry is not None else ():
            self._warn('ImageDamaged', text)
        while True:
            await routine.sleep(PERIOD_S)
            await self.look()

    async def look(self) -> None:
        """Collect once. Consecutive failures emit ImageGCFailed."""
        try:
            await self._collect()
        except ImageGcFailed as e:
            log.warning('image garbage collection failed', err=str(e), again=self._failed)
            if self._failed:
                self._warn('ImageGCFailed', str(e))
            self._failed = True
        else:
            self._failed = False

    async def _collect(self) -> None:
        """Free space as the policy demands. A full disk without collectable images is not reported as our failure."""
        collectable = any(not image.pinned for image in self._store.kept())
        available, capacity = self.disk(self._store.directory)
        if not capacity:
            raise self._failure('InvalidDiskCapacity', 'invalid capacity 0 on image filesystem')
        wanted = excess(available, capacity, self._policy)
        freed = await self.free(wanted)
        if freed < wanted and collectable:
            raise self._failure(
                'FreeDiskSpaceFailed',
                f'Failed to garbage collect required amount of images. Attempted to free {wanted} bytes, '
                f'but only found {freed} bytes eligible to free.',
            )

    def _failure(self, reason: str, text: str) -> ImageGcFailed:
        self._warn(reason, text)
        return ImageGcFailed(text)

    async def free(self, wanted: int = EVERYTHING) -> int:
        """Remove expired images, and unused ones until `wanted` bytes are freed. Returns the bytes freed.

        Raises ImageGcFailed at the end if some could not be removed.
        """
        freed = 0
        errors = []
        in_use = self._in_use()
        try:
            if in_use is not None and self._store.registry is not None:
                self._store.registry.records.drop_damaged(in_use)
            freed += await self._store.sweep() if wanted else 0
        except (OSError, ImageError) as e:
            errors.append(_text(e))
        candidates = self._candidates()
        for image_id in list(candidates):
            image = candidates.get(image_id)
            if image is None:
                continue
            age = self._env.clock.monotonic() - self._store.last_used(image)
            expired = 0 < self._policy.maximum_age_s < age
            if expired or (freed < wanted and age >= self._policy.minimum_age_s):
                try:
                    size = await self._store.remove(image)
                except (OSError, ImageError) as e:
                    errors.append(f'{image.id}: {_text(e)}')
                    continue
                finally:
                    candidates = self._candidates()  # pods may have started in the meantime
                log.info('image removed', image=image.id, bytes=size)
                self._metrics.image_collected('age' if expired else 'space')
                freed += size
        if errors:
            why = ', '.join(errors)
            raise ImageGcFailed(
                f'wanted to free {wanted} bytes, but freed {freed} bytes space with errors in image deletion: [{why}]'
            )
        return freed

    def _candidates(self) -> dict[str, ImageOnDisk]:
        """The images that may be removed, by id, the least recently used first. Notes the use of the others."""
        in_use = self._in_use()
        if in_use is None:
            return {}
        for image_id in in_use:
            self._store.touch(image_id)
        unused = [image for image in self._store.kept() if not image.pinned and image.ids.isdisjoint(in_use)]
        return {image.id: image for image in sorted(unused, key=lambda i: (self._store.last_used(i), i.id))}


def _text(error: OSError | ImageError) -> str:
    return os_text(error) if isinstance(error, OSError) else str(error)


def _disk(directory: Path) -> tuple[int, int]:
    """The available and total bytes of the file system of a directory, which need not exist yet."""
    files = os.statvfs(next(path for path in (directory, *directory.parents) if presence.exists(path)))
    return files.f_bavail * files.f_frsize, files.f_blocks * files.f_frsize
