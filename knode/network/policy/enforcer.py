"""Keeps the router's firewall, or the files of a traced node, in line with the NetworkPolicies."""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import NoReturn

from kclient.informer import Informer, by_namespace
from kclient.progress import Wakeup
from kcore.contracts import peers
from kcore.env import Env
from kcore.ip import ip_range, ip_ranges
from kcore.meta.objects import Obj, key_of, labels_of, namespace_of, spec_of, uid_of
from kcore.tasks import first, start_detached, stop
from knode.network.netns.firewall import Firewall
from knode.network.netns.networks import PodNetworks
from knode.network.policy.plan import Policy, isolated
from knode.network.policy.pods import LocalPods
from knode.network.policy.saved import PolicyFiles, SavedEgress
from knode.network.proxy.backlog import Slicer
from knode.network.proxy.model import Backend, Frontend, egress_peer
from knode.network.traced import AnyNetworks, TracedNetwork
from knode.node.addresses import AddressPool
from knode.node.errors import NetworkError
from knode.node.linux.permits import Permits, PermitsByPod, is_permitted

NAMESPACE_INDEX = 'namespace'
ADMIT_S = 10.0
"""A pod's start fails, and is retried, if its rules are not in force by then."""
PAUSE_S = 0.02
"""The pause after an update of the rules, so that a burst of changes takes few updates."""


class PolicyEnforcer:
    """Puts the NetworkPolicies in force for the pods of one node."""

    def __init__(
        self,
        env: Env,
        networks: AnyNetworks,
        pool: AddressPool,
        workers: LocalPods,
        cluster_dns: str,
        *,
        policies: Informer,
        slices: Informer,
        pods: Informer,
        saved: SavedEgress,
    ) -> None:
        self._networks = networks
        self._pool = pool
        self._workers = workers
        self._dns = cluster_dns
        self._policies = policies
        self._slices = slices
        self._pods = pods
        self._clock = env.clock
        self._disk = env.disk
        self._saved = saved
        self._resolved: dict[str, Policy] = {}
        self._egress: PermitsByPod = {}
        self._known = asyncio.Event()
        self._active = True
        """Whether rules of this node may be in force."""
        self._wake = Wakeup()
        self._admitting: set[asyncio.Event] = set()
        """Events that new pods wait for. Each is set by the first complete update that began after it was added."""
        self._trouble = 'the node has not read them from the API server yet'
        policies.store.add_indexer(NAMESPACE_INDEX, by_namespace)
        slices.store.add_indexer(peers.PEER_GROUP_LABEL, peers.group_of)
        policies.on_change(self._on_policy)
        slices.on_change(self._on_slice)
        pods.on_change(self._on_pod)
        networks.admit = self._admit

    async def covered(self, other_than: str) -> str:
        """Wait until the egress rules of running pods are known, and return the podCIDR once it is not `other_than`."""
        await self._known.wait()
        return await self._pool.assigned(other_than)

    def has_work(self) -> bool:
        """Whether the node has pods with their own networks, and a known change is not in force for them."""
        return bool(self._networks.pods) and self._wake.has_work()

    def allows(self, server: Frontend, client: str, backend: Backend) -> bool:
        """Whether a pod that has addressed `server` may be relayed to this backend."""
        permits = self._egress.get(client)
        if permits is None:  # a pod whose agent is dead must not use this agent's outlet
            return self._pool.has(client) or not self._networks.has(client)
        ip, port = egress_peer(server, backend, self._dns)
        return ip == client or is_permitted(permits, ip, server.protocol, port)

    async def run(self) -> NoReturn:
        while True:
            if isinstance(self._networks, TracedNetwork):
                await self._keep_files(self._networks)
            else:
                await self._keep_firewalls(self._networks)

    async def _keep_files(self, network: TracedNetwork) -> None:
        """Keep the files of a traced node current, until it gets another podCIDR."""
        cidr = await self._pool.assigned()
        await self._workers.adopted.wait()
        try:
            files = PolicyFiles(self._disk, network.policy_folder, ip_range(cidr))
            await self._follow(files.update, lambda: self._pool.cidr != cidr)
        except OSError as e:
            self._trouble = f'their rules cannot be written to {network.policy_folder}: {e.strerror}'
            raise

    async def _keep_firewalls(self, networks: PodNetworks) -> None:
        """Keep the kernel's rules current, until the node gets another router or podCIDR."""
        router = await networks.router()
        cidrs = await self._pool.assigned()
        moved = start_detached('router of policies', first(networks.router(router), self._pool.assigned(cidrs)))
        moved.add_done_callback(lambda _: self._wake.set())
        try:
            with await networks.netfilter() as sock:
                firewalls = [Firewall(sock, pods, self._dns, networks.features) for pods in ip_ranges(cidrs)]
                await self._workers.adopted.wait()
                self._restore_egress(firewalls)
                await self._follow(partial(self._update_firewalls, firewalls), moved.done)
        except OSError as e:
            self._trouble = f'the kernel has refused their rules: {await networks.explain(e)}'
            raise
        finally:
            await stop(moved)

    def _restore_egress(self, firewalls: list[Firewall]) -> None:
        if not any(firewall.inherited for firewall in firewalls):  # no pod was isolated, so none waits for the API
            self._known.set()
        elif not self._known.is_set():
            egress = self._saved.load()
            if egress is not None:
                self._egress = egress
                self._known.set()

    async def _update_firewalls(self, firewalls: list[Firewall], ingress: PermitsByPod, egress: PermitsByPod) -> None:
        if ingress or egress:
            await self._saved.save(egress)  # first, so that it is never older than the kernel's rules
        for firewall in firewalls:
            await firewall.update(ingress, egress)

    async def _follow(
        self, update: Callable[[PermitsByPod, PermitsByPod], Awaitable[None]], moved: Callable[[], bool]
    ) -> None:
        """Call `update` with the ingress and egress permits after each change."""
        for informer in (self._policies, self._slices, self._pods):
            await informer.synced()
        while not moved():
            self._wake.clear()
            self._active = True
            covered = list(self._admitting)
            ingress, self._egress = await self._resolve()
            self._known.set()
            await update(ingress, self._egress)
            self._active = bool(ingress or self._egress)
            for admitted in covered:
                admitted.set()
            if self._active:
                await asyncio.sleep(PAUSE_S)
            await self._wake.wait()

    async def _resolve(self) -> tuple[PermitsByPod, PermitsByPod]:
        """Compute the ingress and egress permits. Other tasks run between the policies, and between the pods."""
        pods = self._local_pods()
        slicer = Slicer(self._clock)
        policies: dict[str, list[Policy]] = {namespace_of(pod): [] for pod in pods.values()}
        for namespace, found in policies.items():
            for key in map(key_of, self._policies.store.by_index(NAMESPACE_INDEX, namespace)):
                policy = self._policy(key)
                if policy is not None:
                    found.append(policy)
                await slicer.pause()
        ingress: dict[str, Permits] = {}
        egress: dict[str, Permits] = {}
        for direction, result in (('Ingress', ingress), ('Egress', egress)):
            for address, permits in isolated(direction, pods, policies):
                if permits is not None:
                    result[address] = permits
                await slicer.pause()
        return ingress, egress

    async def _admit(self, uid: str) -> None:
        """Return when the rules of a new pod are in force. Raises NetworkError."""
        if not self._policies.has_synced:
            if self._workers.is_static(uid):  # these start without an API server
                return
        elif not self._active and not self._policies.store:
            return
        admitted = asyncio.Event()
        self._admitting.add(admitted)
        self._wake.set()
        try:
            async with asyncio.timeout(ADMIT_S):
                await admitted.wait()
        except TimeoutError:
            raise NetworkError(f'NetworkPolicies are not in force: {self._trouble}') from None
        finally:
            self._admitting.discard(admitted)

    def _local_pods(self) -> dict[str, Obj]:
        """This node's pods by address. A pod keeps its rules while it runs, even after it was deleted by force."""
        found: dict[str, Obj] = {}
        for state in self._workers.states():
            pod = self._pods.store.get(state.key)
            pod = pod if pod is not None and uid_of(pod) == state.uid else state.desired
            if state.address and not spec_of(pod).get('hostNetwork'):
                found |= dict.fromkeys(self._pool.addresses_of(state.address), pod)
        return found

    def _policy(self, key: str) -> Policy | None:
        policy = self._policies.store.get(key)
        if key not in self._resolved and policy is not None:
            slices = partial(self._slices.store.by_index, peers.PEER_GROUP_LABEL)
            self._resolved[key] = Policy(policy, slices, self._pool.families)
        return self._resolved.get(key)

    def _on_policy(self, old: Obj | None, new: Obj | None) -> None:
        self._resolved.pop(key_of(new or old or {}), None)
        self._wake.set()

    def _on_slice(self, old: Obj | None, new: Obj | None) -> None:
        for group in {group for piece in (old, new) if piece for group in peers.group_of(piece)}:
            for key in [key for key, policy in self._resolved.items() if group in policy.groups]:
                del self._resolved[key]
                self._wake.set()

    def _on_pod(self, old: Obj | None, new: Obj | None) -> None:
        if self._policies.store and old is not None and (new is None or labels_of(old) != labels_of(new)):
            self._wake.set()
