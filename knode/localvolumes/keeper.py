"""Carries out the LocalVolumes that are assigned to this node, and reports their status.

Irreversible: files are deleted once a read shows that the LocalVolume has `deleted`. For a volume, a fresh GET must
also find the PersistentVolume gone, or being deleted with `Delete` and not `Bound`. A directory is recycled once reads
show that the order is not done, and that the PersistentVolume is `Released` with `Recycle` and has the order's uids; it
must contain no directory of the agent. Both wait for each live pod of the store's nodes that has the directory. They
are reported, conditional on the uid, once the work has succeeded or `stat` says ENOENT.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import ClientError, Conflict, NotFound
from kclient.informer import Informer, strip_managed_fields
from kclient.queue import WorkQueue
from kcore import routine
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.gaps import Gap
from kcore.contracts.localvolumes import CAPACITY_ANNOTATION, LOCALVOLUMES, OWN_ROOT, STORE_KEY, format_size
from kcore.meta import quantity
from kcore.meta.objects import Obj, name_of, status_of
from kcore.tasks import start_restarting
from knode.localvolumes import pause, reclaiming
from knode.localvolumes.cloning import create_from_one_moment
from knode.localvolumes.handlers import VolumeHandlers
from knode.localvolumes.operations import SCRATCH
from knode.localvolumes.pauser import Pauser
from knode.localvolumes.store import Call, VolumeStore, run_operations
from knode.node.config import NodeConfig
from knode.node.errors import ShimError
from knode.runtime.kubelet_paths import KUBELET_PODS

if TYPE_CHECKING:
    from knode.runtime.node_root import NodeRoot

log = structlog.get_logger('knode.storage')

WORKERS = 4
"""The operations on volumes that a node runs at once. Further ones wait."""
RETRY_BASE_S = 0.25
RETRY_CAP_S = 30.0
ABANDONED_S = 1.0
"""How often the agent looks for pods that are still paused by a process that has died."""
PAUSE_FACTOR = 50
"""The pause after measuring is at least this many times as long as the measuring."""
CAPACITY_BYTES_MIN = 1 << 20
"""A smaller volume is not overfull below this, because even its empty directories take blocks."""
OVER_CAPACITY = 'Its volume held more than its capacity, where most provisioners fail the write. Request more storage.'


class VolumeKeeper:
    """The node's controller for LocalVolumes: creates, copies, resizes, measures and deletes their directories."""

    def __init__(
        self,
        config: NodeConfig,
        client: Client,
        announce: Callable[[Obj, Obj], None],
        gaps: GapRecorder,
        root: NodeRoot | None = None,
    ) -> None:
        """Prepare the controller for the node's volume store.

        announce: takes labels and annotations for the Node.
        """
        self._announce = announce
        self._gaps = gaps
        self._root = root
        self._config = config
        self._client = client
        self._env = client.env
        self.store = VolumeStore(config.volume_store)
        self.routes = VolumeHandlers(self.store, self._env, pause_max_s=config.volume_pause_max_s).routes()
        self._id = ''
        self._queue: WorkQueue[str] = WorkQueue(self._env, base_s=RETRY_BASE_S, cap_s=RETRY_CAP_S)
        self._informer = Informer(
            client, LOCALVOLUMES, field_selector=f'spec.nodeName={config.name}', transform=strip_managed_fields
        )
        self._informer.on_change(self._changed)
        self._informer.on_relist(self._look_at_all)

    def open(self) -> None:
        """Open the store and announce it. Raises OSError."""
        self._id, size = self.store.open(self._env.new_uid()[-12:])
        capacity = str(quantity.value(self._config.volume_capacity or size))
        folder = self._config.data_dir.name if self._root else None
        self._announce({STORE_KEY: self._id}, {CAPACITY_ANNOTATION: capacity, OWN_ROOT: folder})

    async def run(self) -> None:
        """Reconcile the node's volumes until cancelled. Raises OSError if the store cannot be opened."""
        if not self._id:
            self.open()
        async with asyncio.TaskGroup() as group:
            start_restarting(group, 'watch volumes', self._informer.run, self._env)
            start_restarting(group, 'measure volumes', self._measure, self._env)
            start_restarting(group, 'resume paused pods', self._resume_abandoned, self._env)
            for number in range(WORKERS):
                start_restarting(group, f'volume worker {number}', self._work, self._env)

    async def _resume_abandoned(self) -> NoReturn:
        pause.resume_abandoned(self._config.data_dir, self._env)
        self.store.add_agent(self._config.name, self._config.data_dir)
        while True:
            await routine.sleep(ABANDONED_S)
            if pause.resume_abandoned(self._config.data_dir, self._env):
                log.warning('pods resumed: what paused them has ended')

    def _changed(self, old: Obj | None, new: Obj | None) -> None:
        if new is not None and (old is None or old['spec'] != new['spec']) and self._next_call(new):
            self._queue.add(name_of(new))

    def _look_at_all(self) -> None:
        """Queue each volume that has work left. A store that has gone back may have lost the report of it."""
        for volume in self._informer.store.list():
            self._changed(None, volume)

    def _next_call(self, volume: Obj) -> Call | None:
        name = name_of(volume)
        spec = volume['spec']
        status = status_of(volume)
        home = self.store.home(name)
        phase = status.get('phase')
        if spec['store'] != self._id or phase == 'Deleted':
            return None
        if spec.get('deleted'):
            return 'delete', home
        if spec.get('recycle'):
            return None if phase else ('recycle', spec['recycle'], self._kept())
        if spec.get('new') and not phase:
            return 'create', home, spec['size'], self.store.home(spec['source']) if spec.get('source') else ''
        current = (status.get('path'), status.get('size')) == (self.store.data(name), spec['size'])
        return None if current and not status.get('error') else ('resize', home, spec['size'])

    async def _work(self) -> NoReturn:
        while True:
            name = await self._queue.get()
            try:
                error = await self._sync(name)
            except (ClientError, OSError, ShimError) as e:
                error = str(e)
            finally:
                self._queue.done(name)
            if error:
                log.warning('a volume operation failed', volume=name, err=error)
                self._queue.add_rate_limited(name)
            else:
                self._queue.forget(name)

    async def _sync(self, name: str) -> str:
        """Reconcile one LocalVolume, and return the error, if any."""
        if self._informer.store.get(name) is None:
            return ''
        volume = await self._client.get(LOCALVOLUMES, name)  # not the cache's: a recycling must not run twice
        call = self._next_call(volume)
        if call is None:
            return ''
        if call[0] == 'create' and volume['spec'].get('source'):
            result = await self._copy(call, volume['spec']['source'])
        elif call[0] in {'delete', 'recycle'}:
            result = await self._reclaim(call, volume)
        else:
            result = (await run_operations(call))[0]
        phase = 'Deleted' if volume['spec'].get('deleted') else 'Ready'
        done = {} if 'error' in result else {'phase': phase}
        await self._report(volume, result | done, 'uid')
        return str(result.get('error', ''))

    async def _copy(self, call: Call, source: str) -> Obj:
        """Create a snapshot or a clone. The pods that have its source are paused while that is read."""
        pauser = Pauser(self.store, [source], self._env, limit_s=self._config.volume_pause_max_s)
        if not pauser.in_use:
            return (await run_operations(call))[0]
        result = await create_from_one_moment(call, pauser)
        if result.get('torn') and pauser.failure:
            log.warning('a volume changed while it was copied', volume=source, err=pauser.failure)
        return result

    async def _reclaim(self, call: Call, volume: Obj) -> Obj:
        """Delete or recycle a volume. A path to recycle lies in the node's own root, unless it is in the store."""
        root = self._root
        path = self.store.data(name_of(volume)) if call[0] == 'delete' else str(call[1])
        if call[0] == 'delete' or root is None or path.startswith(f'{self.store.root}/'):
            return await self._objection(volume, path) or (await run_operations(call))[0]
        keep = [*self._kept(), *map(str, root.mount_points())]
        try:
            async with root.open(path) as found:
                if Path(found.path).is_relative_to(KUBELET_PODS):
                    return {'error': f"{path} lies among the pods' volumes in {KUBELET_PODS}, which are never recycled"}
                objection = await self._objection(volume, str(root.outside(found.path)))
                return objection or (await run_operations(('recycle', found.pinned, keep), fds=[found.fd]))[0]
        except FileNotFoundError:  # no pod has used it on this node
            return {}

    async def _objection(self, volume: Obj, directory: str) -> Obj:
        """The status that says why a directory's files have to stay; empty if they may be deleted now."""
        reason = reclaiming.objection_of_pods(directory, [self._config.data_dir, *self.store.agents()], self._env)
        reason = reason or await reclaiming.objection_of_api(self._client, volume)
        return {'error': reason} if reason else {}

    def _kept(self) -> list[str]:
        return [str(self.store.root), str(self._config.data_dir), os.path.expanduser('~')]

    async def _measure(self) -> NoReturn:
        took_s = 0.0
        while True:
            await routine.sleep(max(self._config.volume_stats_period_s, took_s * PAUSE_FACTOR))
            if self._env.disk.listdir(self.store.root / SCRATCH):
                await run_operations(('sweep', str(self.store.root)))
            volumes = [v for v in self._informer.store.list() if self._is_measured(v)]
            calls = [('measure', self.store.home(name_of(v))) for v in volumes]
            began = self._env.clock.monotonic()
            results = await run_operations(*calls) if calls else []
            took_s = self._env.clock.monotonic() - began
            for volume, result in zip(volumes, results, strict=True):
                self._record_if_overfull(volume, result.get('used', 0))
                if _summary(result) != _summary(volume['status']):
                    with contextlib.suppress(Conflict, NotFound):  # the next round measures it again
                        await self._report(volume, result, 'resourceVersion')

    def _record_if_overfull(self, volume: Obj, used_bytes: int) -> None:
        spec = volume['spec']
        if used_bytes > max(spec['size'], CAPACITY_BYTES_MIN):
            self._gaps.record_case(Gap.VOLUMES, OVER_CAPACITY, f'PersistentVolumeClaim {spec.get("owner")}')

    def _is_measured(self, volume: Obj) -> bool:
        spec = volume['spec']
        return 'path' in status_of(volume) and spec['store'] == self._id and not {'snapshot', 'deleted'} & spec.keys()

    async def _report(self, volume: Obj, status: Obj, precondition: str) -> None:
        change = {'metadata': {precondition: volume['metadata'][precondition]}, 'status': {'error': None} | status}
        await self._client.patch(LOCALVOLUMES, name_of(volume), change, subresource='status')


def _summary(status: Obj) -> object:
    """The part of a volume's status whose change is worth a write to the API."""
    return status.get('error') or (format_size(status['used']), status['enforced'])
