"""Pod directories without a usable checkpoint. Each is kept until the API tells whether its pod is still wanted.

A wanted pod gets a new checkpoint, made of the API's object and what its shim knows. Its containers go on, and its
volumes stay. Any other directory is removed with all that still runs in it.

Irreversible: a directory is removed if its pod is not listed and, if a mirror names it, every manifest was read. It
goes at once only without a checkpoint file and without any attempt. A shim without checkpoint and address is killed if
the listed pod has no free `podIP`; its records stay. Logs and volumes in memory go if no pod directory has their uid,
and a failed listing ends the agent.
"""

import contextlib
import os
from collections.abc import Set
from pathlib import Path

import structlog

from kcore import presence
from kcore.meta.objects import Obj, status_of, uid_of
from kcore.meta.restarts import restart_policy
from knode.node.errors import ShimError
from knode.node.linux import host as machine
from knode.node.linux import loopback
from knode.pods.checkpoint import CHECKPOINT_FILE, Checkpoint
from knode.pods.host import NodeServices
from knode.pods.logs import remove_logs
from knode.pods.model import PodFailure
from knode.runtime.driver import Handle
from knode.runtime.remains import end_all
from knode.runtime.shim.contract import SOCKET_FILE
from knode.runtime.shim.state import STATE_FILE, ShimState, latest
from knode.runtime.shim_client import ShimConnection

log = structlog.get_logger('knode.checkpoint')

RECORDS_LOST = PodFailure(
    'RecordsLost', "The node's record of the pod is damaged, and its containers must not run twice"
)


class Salvage:
    """Rebuilds or removes the pod directories that have no usable checkpoint."""

    def __init__(self, host: NodeServices) -> None:
        self._host = host
        self._shims: dict[str, ShimState | None] = {}
        """The shim's state for each waiting directory, by pod uid; None if no state is left."""

    def __contains__(self, uid: str) -> bool:
        return uid in self._shims

    @property
    def is_waiting(self) -> bool:
        return bool(self._shims)

    async def load(self) -> list[Checkpoint]:
        """The checkpoints that can be resumed without the API."""
        checkpoints = self._host.checkpoints
        usable = [c for c in checkpoints.load() if not await self._lacks_records(c)]
        known = {c.uid for c in usable}
        for directory in checkpoints.without_checkpoint(known):
            shim = self._shims[directory.name] = await self._shim(directory)
            has_run = bool(shim['containers']) if shim else self._is_lost(directory)
            if not presence.exists(directory / CHECKPOINT_FILE) and not has_run:  # it was being made or removed
                await self._remove(directory.name)
        self._host.memory.sweep(known | self._shims.keys())
        if self._host.log_directory is not None:
            await remove_logs(self._host, self._host.log_directory.uids() - known - self._shims.keys())
        return usable

    def rebuild(self, pod: Obj) -> Checkpoint:
        """Build a new checkpoint for a pod whose directory is waiting."""
        uid = uid_of(pod)
        status = status_of(pod)
        handle = None
        shim = self._shims.pop(uid)
        directory = self._host.checkpoints.directory(uid)
        address = status.get('podIP', '')
        if self._host.addresses.has(address) and not pod['spec'].get('hostNetwork'):
            address = ''
        if shim is not None:
            # Without its address a shim cannot go on. The driver ends one that does not match its handle.
            ticks = shim['start_ticks'] if address else -1
            own_network = _has_own_network(shim, address)
            handle = Handle('process', uid, str(directory), shim['pid'], ticks, address, own_network)
        self._host.emit(pod, 'Warning', 'CheckpointDamaged', "The node's state of the pod was damaged, and is rebuilt")
        failure = None
        if status.get('phase') == 'Failed':
            failure = PodFailure(status.get('reason', ''), status.get('message', ''))
        elif shim is None and self._is_lost(directory) and _may_have_run_unreported(pod):
            failure = RECORDS_LOST
        return Checkpoint(pod, address if handle else '', status.get('startTime', ''), handle, failure)

    async def remove_unclaimed(self, but: Set[str] = frozenset()) -> None:
        """Remove the directories that no pod has claimed, except those of these uids."""
        while unclaimed := self._shims.keys() - but:
            await self._remove(min(unclaimed))

    async def _remove(self, uid: str) -> None:
        shim = self._shims.pop(uid)
        directory = self._host.checkpoints.directory(uid)
        killed = await self._host.env.disk.offload(end_all, [shim], [directory]) if shim else 0
        self._host.metrics.orphan_found()
        log.warning('directory of an unknown pod removed', directory=uid, killed=killed)
        if self._host.volume_view is not None:
            await self._host.volume_view.remove(uid)
        await self._host.checkpoints.remove(uid)
        await remove_logs(self._host, {uid})
        self._host.memory.remove(uid)

    async def _lacks_records(self, checkpoint: Checkpoint) -> bool:
        """Whether the shim's records are lost, so that only the API can tell which containers must not run again."""
        spec = checkpoint.pod['spec']
        if checkpoint.handle is None or all(restart_policy(spec, c) == 'Always' for c in spec['containers']):
            return False
        directory = self._host.checkpoints.directory(checkpoint.uid)
        return checkpoint.handle.driver == 'process' and self._is_lost(directory) and not await self._shim(directory)

    def _is_lost(self, directory: Path) -> bool:
        return self._host.env.disk.exists(directory / STATE_FILE) and self._saved(directory) is None

    def _saved(self, directory: Path) -> ShimState | None:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError, ValueError):
            return latest(self._host.env.disk.read(directory / STATE_FILE))
        return None

    async def _shim(self, directory: Path) -> ShimState | None:
        """The shim's state: the saved one, or else the one that a running shim reports."""
        state = self._saved(directory)
        if state is None and presence.exists(directory / SOCKET_FILE):
            with (
                contextlib.suppress(ShimError),
                contextlib.closing(await ShimConnection.open(str(directory), SOCKET_FILE)) as connection,
            ):
                state = await connection.call('status')
        return state


def _may_have_run_unreported(pod: Obj) -> bool:
    """Whether the pod has a container that must not run twice, and of which its status shows no attempt."""
    spec = pod['spec']
    reported = {s['name'] for s in status_of(pod).get('containerStatuses') or () if s.get('containerID')}
    return any(restart_policy(spec, c) == 'Never' and c['name'] not in reported for c in spec['containers'])


def _has_own_network(shim: ShimState, address: str) -> bool:
    if shim.get('traced'):  # every pod with a private address has one, and the tracer marks any other
        return loopback.is_marked(address) or not loopback.owner_of(address)
    with contextlib.suppress(OSError):  # it has ended
        alive = machine.start_ticks(shim['pid']) == shim['start_ticks']
        return alive and os.readlink(f'/proc/{shim["pid"]}/ns/net') != os.readlink('/proc/self/ns/net')
    return False
