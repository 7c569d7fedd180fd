"""A claim of a hand-made `hostPath` or `local` PersistentVolume: the directory that has the claim's data, or an error.

The first pod's node finds or creates the directory, and records its holder (`kcore.contracts.holders`). Later pods get
that directory, also from the root directory of a sibling node. A DaemonSet is written for many nodes, so its pods
record nothing, and keep the files that their own node has.
"""

from __future__ import annotations

import os
from dataclasses import dataclass
from pathlib import Path, PurePosixPath
from typing import TYPE_CHECKING

from kclient.errors import Conflict
from kcore.contracts.holders import ANY_STORE, HOLDER, Holder, held_path, holder_of, roots_in
from kcore.meta.objects import Obj, get_path, name_of
from knode.node.errors import VolumeError
from knode.pods.cases import GapCase
from knode.pods.volumes import claims
from knode.pods.volumes.types import host_path
from knode.pods.volumes.types.local import local
from knode.pods.volumes.types.volume import Volume

if TYPE_CHECKING:
    from knode.localvolumes.holding import Copy, Holders, Root


async def hand_made(volume: Volume, persistent: Obj) -> None:
    holders = volume.host.holders
    path = held_path(persistent)
    if holders is None or path is None:
        await _mount(volume, persistent)
        return
    try:
        await _Search(volume, persistent, holders, path).set_up()
    except Conflict:  # another node may have recorded a holder, which then counts
        volume.path.unlink()
        _, persistent = await claims.bound_volume(volume.host.objects, volume.pod, volume.spec)
        await _Search(volume, persistent, holders, path).set_up()


def simulated(volume: Volume, persistent: Obj, own: Path) -> None:
    """Set up a volume of any kind on a simulated machine with the root directory `own`. Nothing is recorded."""
    spec = persistent['spec']
    path = get_path(spec, 'hostPath.path') or f'/.volumes/{name_of(persistent)}'
    is_per_node = 'hostPath' in spec and (spec.get('nodeAffinity') or volume.is_of_daemon or not held_path(persistent))
    roots = [own] if is_per_node else [own, *roots_in(own.parent.parent).values()]
    places = [root / path.lstrip('/') for root in roots]
    best = max(places, key=lambda place: (any(place.glob('*')), os.path.exists(place)))
    volume.lead_to(host_path.of_machine(best, ''))


async def _mount(volume: Volume, persistent: Obj, root: Root | None = None) -> None:
    if 'hostPath' in persistent['spec']:
        await host_path.mount(volume, persistent['spec']['hostPath'], root)
    else:
        await local(volume, persistent, root)


def _can_hold_data(path: Path) -> bool:
    return os.path.isdir(path) or os.path.isfile(path)


@dataclass(frozen=True, slots=True)
class _Search:
    """One attempt to give a pod the directory of one version of its PersistentVolume."""

    volume: Volume
    persistent: Obj
    holders: Holders
    path: PurePosixPath

    async def set_up(self) -> None:
        holder = holder_of(self.persistent)
        on_machine = self.holders.on_machine(self.path)
        if holder is None and self.volume.is_of_daemon:
            await _mount(self.volume, self.persistent)
        elif holder is None:
            found = await (self._first_on_machine(on_machine) if on_machine else self._first_in_roots())
            if found is not None and self.holders.store:
                await self.holders.record(self.persistent, found)
        elif on_machine:
            await self._again_on_machine(holder, on_machine)
        else:
            await self._again_in_roots(holder)

    @property
    def _is_only_read(self) -> bool:
        """Whether each machine may have been given the volume's files, so that no pod is kept on one of them."""
        return bool(self.persistent['spec'].get('accessModes') == ['ReadOnlyMany'])

    async def _first_on_machine(self, on_machine: Path) -> Holder | None:
        await _mount(self.volume, self.persistent)
        if not _can_hold_data(on_machine):
            return None
        if self.holders.is_on_network(on_machine):
            return Holder(ANY_STORE)
        if self._is_only_read:
            return Holder(ANY_STORE) if self.holders.has_files(on_machine) else None
        return Holder(self.holders.store)

    async def _again_on_machine(self, holder: Holder, on_machine: Path) -> None:
        if holder == Holder(self.holders.store):
            is_there = not host_path.is_missing(str(on_machine))
        else:
            is_there = self.holders.has_files(on_machine) or self.holders.is_on_network(on_machine)
        if not is_there:
            raise self._waits(holder, on_machine)
        await _mount(self.volume, self.persistent)

    async def _first_in_roots(self) -> Holder | None:
        folders = await self.holders.allowed_by(self.persistent)
        async with self.holders.choosing():
            best, *others = await self.holders.copies(self.path, folders)
            await self._take(best)
        self._warn_of_others(best, others)
        if not await self.holders.is_lasting(best.root, self.path):
            return None
        if self._is_only_read:
            return Holder(ANY_STORE) if best.has_files else None
        return Holder(self.holders.store, best.folder)

    def _warn_of_others(self, taken: Copy, others: list[Copy]) -> None:
        name = name_of(self.persistent)
        for other in others:
            if other.has_files:
                holder = Holder(self.holders.store, other.folder)
                text = (
                    f'persistent volume "{name}" uses the files of {taken.folder} at {self.path}, but {other.folder} '
                    f'has files there too. To use those, run `kctl annotate pv {name} --overwrite {HOLDER}={holder}` '
                    'and replace its pods'
                )
                self.volume.host.emit(self.volume.pod, 'Warning', 'VolumeHasOtherCopy', text)
        if not taken.path and self.holders.has_files(Path(self.path)):
            host_path.warn_of_empty(self.volume, self.path)

    async def _again_in_roots(self, holder: Holder) -> None:
        holders = self.holders
        own = await holders.copies(self.path, [holders.folder]) if self.volume.is_of_daemon else []
        found = [copy for copy in own if copy.has_files]
        if holder.store == holders.store:
            found += [copy for copy in await holders.copies(self.path, [holder.folder]) if copy.path]
        else:
            allowed = await holders.allowed_by(self.persistent)
            found += [copy for copy in await holders.copies(self.path, allowed) if copy.has_files]
        if not found:
            raise self._waits(holder, None)
        await self._take(found[0])

    async def _take(self, copy: Copy) -> None:
        await _mount(self.volume, self.persistent, copy.root)
        if copy.folder != self.holders.folder and copy.has_files and self.volume.is_used:
            self.volume.host.record_pod_case(GapCase.SIBLINGS_VOLUME, self.volume.pod)

    def _waits(self, holder: Holder, on_machine: Path | None) -> VolumeError:
        """The error that says where the data were, and how to get them or to do without."""
        name = name_of(self.persistent)
        if holder.store == ANY_STORE:
            cause = f'this node has no files at {self.path}. Mount or copy them there'
        elif holder.store != self.holders.store:
            cause = f'they are on the machine with the volume store {holder.store}. Run the pod there'
        elif holder.folder and on_machine:
            cause = f'they are in the root directory of {holder.folder}, not at {on_machine}. Copy them there'
        elif holder.folder:
            cause = f'{self.path} is gone from the root directory of {holder.folder}. Put it back'
        elif on_machine:
            cause = f'{on_machine} is gone from the machine. Put it back'
        else:
            cause = f'they are on the machine, and this node has no --mount at {self.path}. Add that'
        start_anew = f'To start without them, run `kctl annotate pv {name} {HOLDER}-`'
        return VolumeError(f'the pod waits for the data of persistent volume "{name}": {cause}. {start_anew}')
