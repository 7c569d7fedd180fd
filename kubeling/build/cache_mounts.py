"""The directories behind `RUN --mount=type=cache`, which are entries of the builder's cache."""

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from kcore import filelocks
from knode.images.door.layers import FILES
from kubeling.build import layers
from kubeling.build.cache import FACTS, BuildCache, key_of
from kubeling.build.copying import Copier
from kubeling.build.forks import forked
from kubeling.build.forms import LayerForm
from kubeling.build.inputs import Input
from kubeling.build.steps import Copy, Mount, Run, Stage


class CacheMounts:
    """The cache mounts of one build. Methods raise BuildError and OSError."""

    def __init__(self, cache: BuildCache, form: LayerForm, namespace: str) -> None:
        """Use the cache mounts of one form of layers.

        namespace: builds with different ones share no cache mounts.
        """
        self._cache = cache
        self._form = form
        self._namespace = namespace
        self.directory = cache.root / f'mounts-{form.ids}'
        self._emptied: set[str] = set()
        """The ids of the cache mounts that this build has begun anew."""

    def empty(self, stages: Sequence[Stage]) -> None:
        """Give the cache mounts of these stages new entries. Another build may still use the old ones."""
        commands = [step.action for stage in stages for step in stage.steps if isinstance(step.action, Run)]
        ids = {self._id(mount) for command in commands for mount in command.mounts if mount.kind == 'cache'}
        for cache_id in sorted(ids - self._emptied):
            self._cache.record(key_of('generation', cache_id), {'uid': self._cache.env.new_uid()})
        self._emptied |= ids

    def entry(self, mount: Mount, first: Input | None) -> Path:
        """The entry of a cache mount, which is created at its first use. first: the files with which it begins."""
        cache_id = self._id(mount)
        generation = self._cache.recall(key_of('generation', cache_id)).values()
        entry = self.directory / key_of(cache_id, mount.uid, mount.gid, mount.mode, first and first.digest, *generation)
        if not self._cache.use(entry):
            draft = self._cache.draft()
            forked(partial(self._fill, draft, mount, first))
            layers.publish(draft, entry)
        return entry

    def _fill(self, draft: Path, mount: Mount, first: Input | None) -> None:
        picks = first.picks() if first else []
        copier = Copier(Copy((), f'/{FILES}/', f'{mount.uid}:{mount.gid}'), partial(self._form.open_mount, draft))
        copier.copy(picks)
        copier.root.set_mode(f'/{FILES}', mount.mode)
        copier.root.finish()

    def record_size(self, entry: Path) -> None:
        """Measure an entry that a step has used, for the trimming of the cache."""
        self._cache.write(entry / FACTS, {'bytes': layers.disk_bytes(entry)})

    def _id(self, mount: Mount) -> str:
        return f'{self._namespace}/{mount.id}' if self._namespace else mount.id


def lock(entry: Path) -> None:
    """Lock a cache mount until the process ends."""
    notice = b'waiting for another build that uses the same cache mount\n'
    filelocks.lock(os.open(entry, os.O_RDONLY), on_wait=lambda: os.write(1, notice))
