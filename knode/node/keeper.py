"""The Node object's life: register, renew the lease, report status. A deleted Node stays so until a restart.

Heartbeats are renewals of a Lease (cheap); the status is sent when it changed, else every five minutes. Any outage
of the API only delays this; nothing here ends the agent. Source: pkg/kubelet/kubelet_node_status.go,
component-helpers/apimachinery/lease.
"""

import asyncio
from collections.abc import Callable, Collection
from typing import Any, NoReturn

import structlog

from kclient.api import Client
from kclient.errors import AlreadyExists, ClientError, Conflict, NotFound
from kclient.events import EventType
from kclient.informer import Informer
from kclient.release import Release
from kcore import routine
from kcore.backoff import Backoff
from kcore.contracts.machines import taint_of
from kcore.contracts.private import MACHINE_ANNOTATION
from kcore.env import Env
from kcore.features import ungated
from kcore.meta.addresses import pod_cidrs
from kcore.meta.gvk import LEASES, NODES
from kcore.meta.objects import Obj, owner_ref, status_of, uid_of
from kcore.meta.times import format_micro
from kcore.statefile import read_state, write_state
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.machine import describe_machine
from knode.node.status import (
    Machine,
    extended_resources,
    node_conditions,
    node_labels,
    node_status,
    resources,
    transitions,
)

log = structlog.get_logger('knode.node')

LEASE_NAMESPACE = 'kube-node-lease'
RETRY_BASE_S = 0.2
RETRY_CAP_S = 5.0
CHECK_PERIOD_S = 10.0
SETTLE_S = 100.0
"""How long heartbeats go on after a change: longer than the node controller checks them. See `kcore.routine`."""
NOT_READY_TAINT = 'node.kubernetes.io/not-ready'
CIDR_FILE = 'pod-cidr'
"""The file in the data directory with the node's podCIDR and a checksum."""
ESSENTIAL = (
    'capacity',
    'allocatable',
    'addresses',
    'daemonEndpoints',
    'nodeInfo',
    'images',
    'runtimeHandlers',
    'features',
    'declaredFeatures',
)
"""The fields of a node's status that do not change by themselves."""
SHUTTING_DOWN = 'node is shutting down'


class NodeKeeper:
    """Registers the Node, renews its lease and reports its status."""

    def __init__(
        self,
        config: NodeConfig,
        client: Client,
        env: Env,
        pool: AddressPool,
        *,
        emit: Callable[[EventType, str, str], None],
        details: Callable[[], dict[str, Any]],
        machine: Machine | None = None,
        release: Release | None = None,
    ) -> None:
        """emit: emits an event about the node.

        details: returns the status fields of other parts: images and runtime features.
        """
        self._config = config
        self._client = client
        self._env = env
        self._pool = pool
        self._emit = emit
        self._details = details
        self._machine = machine or describe_machine(config, env)
        self._release = release or Release()
        self.address = config.listen.rpartition(':')[0]
        self.port = 0
        self.annotations: dict[str, str | None] = {'volumes.kubernetes.io/controller-managed-attach-detach': 'true'}
        """The annotations that the agent keeps on its Node. A value of None removes one."""
        self.annotations[MACHINE_ANNOTATION] = self.address if pool.private else None
        self._own_labels: dict[str, str] = {}
        self.informer = Informer(client, NODES, field_selector=f'metadata.name={config.name}')
        self.informer.on_change(self._on_node)
        self.addressed = asyncio.Event()
        """Set once the node has a podCIDR."""
        self.registered = asyncio.Event()
        """Set once the API has a status that this agent wrote."""
        self.leased = asyncio.Event()
        """Set once the API has a lease that this agent renewed."""
        self.avoided = asyncio.Event()
        """Set while the scheduler sends no pods here because the node is not Ready."""
        self._closing = False
        self._reported = asyncio.Event()
        self._changed = asyncio.Event()
        self._release.on_change(self._changed.set)
        self._node: Obj | None = None
        self._sent: tuple[Obj, Obj] | None = None
        """The stable fields of the last status as sent, and as stored: the API drops zeros and rewrites quantities."""
        self._sent_at = float('-inf')
        self._lease: Obj | None = None
        self._leases = client.within(config.lease_duration_s / 4)
        """The client for leases. It gives up on a silent server in time to ask the others."""
        self._pressure: Collection[str] = ()
        self._saved_cidr = ''
        self._remember_addresses()

    def _remember_addresses(self) -> None:
        """Load the podCIDR that the node had before: static pods need addresses even while the API is away."""
        try:
            self._saved_cidr = read_state(self._env.disk, self._config.data_dir / CIDR_FILE)['cidr']
            self._pool.set_cidr(self._saved_cidr)
        except FileNotFoundError:
            return
        except ValueError as e:
            log.error('remembered pod addresses are damaged; the API server will replace them', err=str(e))

    def _on_node(self, old: Obj | None, new: Obj | None) -> None:
        self._node = new
        if new is None:
            log.warning('node object was deleted; restart the agent to register it again')
            self._sent = None
        elif new['spec'].get('podCIDR'):
            cidr = ','.join(pod_cidrs(new))
            if cidr != self._saved_cidr:
                log.info('pod addresses given', cidr=cidr)
                self._pool.set_cidr(cidr)
                self._saved_cidr = cidr
                write_state(self._env.disk, self._config.data_dir / CIDR_FILE, {'cidr': cidr})
            self.addressed.set()
        taints = [] if new is None else new['spec'].get('taints') or []
        if any(t['key'] == NOT_READY_TAINT and t['effect'] == 'NoSchedule' for t in taints):
            self.avoided.set()
        else:
            self.avoided.clear()
        self._changed.set()

    @property
    def _deleted(self) -> bool:
        return self._node is None and self.registered.is_set()

    def add_metadata(self, labels: dict[str, str], annotations: dict[str, str]) -> None:
        """Set labels and annotations that the Node must keep while the agent runs."""
        self._own_labels |= labels
        self.annotations |= annotations
        self._changed.set()

    def set_pressure(self, conditions: Collection[str]) -> None:
        """Set the node's current pressure conditions."""
        self._pressure = conditions
        self._changed.set()

    async def close(self) -> None:
        """Report the node as not Ready, and return once the API has that status."""
        self._closing = True
        if self._deleted:
            return
        self._reported.clear()
        self._changed.set()
        await self._reported.wait()

    async def run_status(self) -> NoReturn:
        """Register the node and keep its status current, until cancelled."""
        self._emit('Normal', 'Starting', 'Starting kubelet.')
        backoff = Backoff(RETRY_BASE_S, RETRY_CAP_S, self._env.rng)
        while True:
            self._changed.clear()
            try:
                if self._node is None and not self._deleted:
                    await self._register()
                await self._report()
                await self._restore_metadata(self._own_labels)
                backoff.reset()
                pause = CHECK_PERIOD_S
            except ClientError as e:
                log.warning('node status not sent', err=f'{type(e).__name__}: {e}')
                pause = backoff.next()
            try:
                async with routine.timeout(pause, SETTLE_S):
                    await self._changed.wait()
            except TimeoutError:
                continue

    async def _register(self) -> None:
        name = self._config.name
        taints = [taint_of(text) for text in self._config.register_with_taints]
        wanted: dict[str, Any] = {
            'apiVersion': 'v1',
            'kind': 'Node',
            'metadata': {
                'name': name,
                'labels': self.labels(),
                'annotations': {k: v for k, v in self.annotations.items() if v is not None},
            },
            'spec': {'taints': taints} if taints else {},
            'status': self._status({}),
        }
        try:
            self._node = await self._client.create(NODES, wanted)
            log.info('node registered', node=name)
            self._announce({}, wanted['status'])
        except AlreadyExists:
            self._node = await self._client.get(NODES, name)
            await self._restore_metadata(self.labels())
        self._sent = None
        self._on_node(None, self._node)

    async def _restore_metadata(self, labels: dict[str, str]) -> None:
        if self._node is None:
            return
        known = self._node['metadata']
        missing = {
            kind: {k: v for k, v in wanted.items() if (known.get(kind) or {}).get(k) != v}
            for kind, wanted in (('labels', labels), ('annotations', self.annotations))
        }
        if any(missing.values()):
            self._node = await self._client.patch(NODES, self._config.name, {'metadata': missing})

    def _announce(self, before: dict[str, Any], status: dict[str, Any]) -> None:
        """Emit events for what a new status changes. before: the node's status in the API."""
        boot_id = status['nodeInfo']['bootID']
        known = (before.get('nodeInfo') or {}).get('bootID')
        if self._sent_at == float('-inf') and known not in {None, '', boot_id}:
            self._emit('Warning', 'Rebooted', f'Node {self._config.name} has been rebooted, boot id: {boot_id}')
        for reason in transitions(before.get('conditions') or (), status['conditions']):
            self._emit('Normal', reason, f'Node {self._config.name} status is now: {reason}')

    def _status(self, before: Obj) -> dict[str, Any]:
        """The node's new status, given the API's. Extended resources stay allocatable while its capacity lists them."""
        internal = self._pool.host_ips(self.address)
        external = self.address if self._pool.private else ''
        status = node_status(self._machine, internal, self.port, self._release.gates, external) | self._details()
        status['allocatable'] |= dict.fromkeys(extended_resources(before.get('allocatable'))) | extended_resources(
            before.get('capacity')
        )
        if 'declaredFeatures' in before:  # None removes what a closed gate has left
            status.setdefault('declaredFeatures', None)
        if 'runningInUserNamespace' in (before.get('nodeInfo') or {}):
            status['nodeInfo'].setdefault('runningInUserNamespace', self._machine.in_user_namespace)
        ready = self._pool.trouble and f'container runtime network not ready: {self._pool.trouble}'
        if self._closing:
            ready = SHUTTING_DOWN
        status['conditions'] = node_conditions(
            self._pressure, ready, before.get('conditions') or [], self._env.clock.wall()
        )
        return status

    async def _report(self) -> None:
        node = self._node
        if node is None:
            return
        status = self._status(status_of(node))
        essence = _essence(status)
        now = self._env.clock.monotonic()
        # What others made of the status (a lost node's conditions become Unknown) has to be put right at once.
        same = self._sent == (essence, _essence(status_of(node)))
        unannounced = self._closing and not self._reported.is_set()  # if it was not Ready, only the message changes
        if same and not unannounced and now - self._sent_at < self._config.status_period_s:
            return
        patch = {**status, 'addresses': [*status['addresses'], {'$patch': 'replace'}]}  # else they merge by type
        try:
            self._node = await self._client.patch(
                NODES, self._config.name, {'status': patch}, kind='strategic', subresource='status'
            )
        except NotFound:
            self._node = None
            raise
        self._announce(status_of(node), status)
        self._sent = (essence, _essence(status_of(self._node)))
        self._sent_at = now
        self.registered.set()
        if any(c['message'] == SHUTTING_DOWN for c in status['conditions']):
            self._reported.set()

    async def run_lease(self) -> NoReturn:
        """Renew the node's lease every `heartbeat_s`, and sooner after a failure."""
        backoff = Backoff(RETRY_BASE_S, RETRY_CAP_S, self._env.rng)
        while True:
            try:
                await self._renew()
                self.leased.set()
                backoff.reset()
                pause = self._config.heartbeat_s
            except ClientError as e:
                log.warning('node lease not renewed', err=f'{type(e).__name__}: {e}')
                pause = min(backoff.next(), self._config.heartbeat_s)
            await routine.sleep(pause, SETTLE_S)

    async def _renew(self) -> None:
        if self._deleted:
            return
        if self._lease is None:
            self._lease = await self._acquire()
        lease = {**self._lease, 'spec': self._lease_spec()}
        if self._node is not None and not lease['metadata'].get('ownerReferences'):
            reference = {
                k: v for k, v in owner_ref(self._node, NODES).items() if k not in {'controller', 'blockOwnerDeletion'}
            }
            lease['metadata'] = {**lease['metadata'], 'ownerReferences': [reference]}
        try:
            self._lease = await self._leases.update(LEASES, lease)
        except NotFound, Conflict:
            self._lease = None
            raise

    async def _acquire(self) -> Obj:
        name = self._config.name
        try:
            return await self._leases.get(LEASES, name, LEASE_NAMESPACE)
        except NotFound:
            lease = {'metadata': {'name': name, 'namespace': LEASE_NAMESPACE}, 'spec': self._lease_spec()}
            return await self._leases.create(LEASES, lease)

    def _lease_spec(self) -> dict[str, Any]:
        return {
            'holderIdentity': self._config.name,
            'leaseDurationSeconds': self._config.lease_duration_s,
            'renewTime': format_micro(self._env.clock.wall()),
        }

    def allocatable(self) -> dict[str, str]:
        return resources(self._machine)

    def known_node(self) -> Obj | None:
        """The Node object; None while it has not been seen."""
        return self._node

    def labels(self) -> dict[str, str]:
        return node_labels(self._config.name, self._machine, self._config.labels | self._own_labels)

    def reference(self) -> Obj:
        """The object reference for events about the node.

        Without a uid it has the name in that place, by which `kubectl describe node` finds the event too.
        """
        name = self._config.name
        has_uid = self._release.gates.is_enabled(ungated.NODE_EVENTS_HAVE_UID)
        uid = uid_of(self._node) if has_uid and self._node else name
        return {'apiVersion': 'v1', 'kind': 'Node', 'metadata': {'name': name, 'uid': uid}}


def _essence(status: dict[str, Any]) -> dict[str, Any]:
    """The stable fields of a node's status: without times, the free memory in messages, and the order of keys."""
    keep = {k: status.get(k) or None for k in ESSENTIAL}  # the API drops an empty list
    keep['conditions'] = {
        c['type']: (c.get('status'), c.get('reason'))
        for c in status.get('conditions') or ()
        if c['type'] in {'Ready', 'MemoryPressure', 'DiskPressure', 'PIDPressure'}
    }
    return keep
