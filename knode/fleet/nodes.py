"""Registers the nodes of a simulator, and keeps their status and leases current.

Leases are long, because heartbeats every 10 s would be most of a large cluster's writes. The node controller waits for
a simulated node as long as its lease lasts. A node that becomes unreachable first shortens its lease, so that its
failure is detected after the usual grace period. As with an agent, a deleted Node stays deleted until a restart.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import AlreadyExists, ClientError, NotFound
from kclient.informer import Informer
from kclient.queue import WorkQueue
from kcore.contracts.simulation import SIMULATOR_LABEL, is_simulated
from kcore.meta.gvk import LEASES, NODES
from kcore.meta.objects import Obj, name_of, spec_of, uid_of
from kcore.meta.times import format_micro, parse_time
from kcore.tasks import start_essential
from knode.fleet.config import FleetConfig
from knode.fleet.objects import UNREACHABLE, new_node, settings_patch, state_of, status_patch

log = structlog.get_logger('knode.fleet')

LEASE_NAMESPACE = 'kube-node-lease'
LAST_LEASE_S = 1
WORKERS = 8


class _Lease(NamedTuple):
    duration_s: int
    due: float
    """Wall seconds of the next renewal."""


class Nodes:
    """Registers a simulator's nodes, and keeps their status and Leases current."""

    def __init__(self, config: FleetConfig, client: Client, nodes: Informer) -> None:
        self._config = config
        self._client = client
        self._nodes = nodes
        self._env = client.env
        self._queue: WorkQueue[str] = WorkQueue(self._env, base_s=0.2, cap_s=10.0)
        client.progress.track('nodes', self._queue.has_work)
        self._names = frozenset(config.names())
        self._unregistered = set(self._names)
        self._leases: dict[str, _Lease] = {}

    async def run(self, registered: Callable[[], None]) -> None:
        own = f'{SIMULATOR_LABEL}={self._config.number}'
        with self._client.progress.working('start'):
            leases = await self._client.list(LEASES, LEASE_NAMESPACE, label_selector=own)
        for lease in leases.items:
            self._remember(lease)
        for name in self._config.names():
            self._queue.add(name)
        self._nodes.on_change(self._on_node)
        try:
            async with asyncio.TaskGroup() as group:
                for n in range(WORKERS):
                    start_essential(group, f'node worker {n}', self._work(registered))
        finally:
            self._queue.close()

    def _on_node(self, _old: Obj | None, new: Obj | None) -> None:
        if new is not None and name_of(new) in self._names:
            self._queue.add(name_of(new))

    async def _work(self, registered: Callable[[], None]) -> NoReturn:
        while True:
            name = await self._queue.get()
            try:
                if name in self._unregistered:
                    await self._report(await self._register(name))
                    self._unregistered.remove(name)
                    if not self._unregistered:
                        registered()
                elif node := self._nodes.store.get(name):
                    await self._report(node)
                self._queue.forget(name)
            except ClientError as e:
                log.warning('node was not updated', node=name, err=f'{type(e).__name__}: {e}')
                self._queue.add_rate_limited(name, shared=False)
            finally:
                self._queue.done(name)

    async def _register(self, name: str) -> Obj:
        node = self._nodes.store.get(name)
        if node is None:
            self._leases.pop(name, None)  # it would belong to a deleted Node
            try:
                return await self._client.create(
                    NODES, new_node(name, self._config, self._client.release.gates, self._env.clock.wall())
                )
            except AlreadyExists:
                node = await self._client.get(NODES, name)
        patch = settings_patch(node, self._config) if is_simulated(node) else None
        return await self._client.patch(NODES, name, patch) if patch else node

    async def _report(self, node: Obj) -> None:
        name = name_of(node)
        now = self._env.clock.wall()
        if not is_simulated(node):
            log.warning('node is not simulated, because a real node has its name', node=name)
            return
        lease = self._leases.get(name, _Lease(0, 0.0))
        if state_of(node) == UNREACHABLE:
            if lease.duration_s != LAST_LEASE_S:
                await self._renew(node, LAST_LEASE_S)
            return
        patch = status_patch(node, self._config, self._client.release.gates, now)
        if patch or lease.due <= now.timestamp() or lease.duration_s != self._config.lease_duration_s:
            await self._renew(node, self._config.lease_duration_s)
        if patch:
            await self._client.patch(NODES, name, patch, kind='strategic', subresource='status')
        self._queue.add_after(name, self._leases[name].due - now.timestamp() + 0.01)

    async def _renew(self, node: Obj, duration_s: int) -> None:
        name = name_of(node)
        now = format_micro(self._env.clock.wall())
        lease = {
            'metadata': {
                'name': name,
                'namespace': LEASE_NAMESPACE,
                'labels': {SIMULATOR_LABEL: str(self._config.number)},
                'ownerReferences': [{'apiVersion': 'v1', 'kind': 'Node', 'name': name, 'uid': uid_of(node)}],
            },
            'spec': {'holderIdentity': name, 'leaseDurationSeconds': duration_s, 'renewTime': now},
        }
        try:
            if self._leases.pop(name, None):
                await self._client.patch(LEASES, name, lease, LEASE_NAMESPACE)
            else:
                await self._client.create(LEASES, lease)
        except NotFound:
            await self._client.create(LEASES, lease)
        except AlreadyExists:
            await self._client.patch(LEASES, name, lease, LEASE_NAMESPACE)
        self._remember(lease)

    def _remember(self, lease: Obj) -> None:
        """Schedule the lease's next renewal. Jitter spreads the renewals of nodes that were registered together."""
        spec = spec_of(lease)
        renewed = spec.get('renewTime')
        duration_s = spec.get('leaseDurationSeconds')
        if renewed and duration_s:
            period_s = duration_s / 4 * (0.5 + self._env.rng.random())
            self._leases[name_of(lease)] = _Lease(duration_s, parse_time(renewed).timestamp() + period_s)
