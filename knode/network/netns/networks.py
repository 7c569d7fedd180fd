"""The agent's side of its pods' own networks. See `knode.network.netns` for how they are made.

A pod is reached by sockets of the router's namespace: the holder makes them, the agent binds and connects them itself.
"""

import asyncio
import os
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Sequence
from contextlib import ExitStack, asynccontextmanager
from dataclasses import dataclass
from functools import partial

import structlog

from kcore.env import Env
from kcore.ip import IPV4, IPV6, Family, IPRange, family_of, ip_address, ip_range
from kcore.tasks import start_detached
from knode.network.netns import aliases, nft
from knode.network.netns.client import HolderClient, addressed
from knode.network.netns.features import Features, examine
from knode.network.netns.firewall import source_check
from knode.network.netns.listening import Listening
from knode.network.netns.members import Members
from knode.network.netns.netlink import NETLINK_NETFILTER, NETLINK_ROUTE, Netlink
from knode.network.netns.node import NodeNamespace, PrivateNetworkSettings
from knode.network.netns.outlet import Outlet
from knode.network.netns.pool import Then, awaited, pools
from knode.network.netns.router import PROBE_ADDRESSES
from knode.network.netns.spaces import NO_USER, Spaces
from knode.network.netns.uplink import Uplink
from knode.node.errors import NetworkError
from knode.node.linux.userns import UserIdMode

log = structlog.get_logger('knode.netns')

BACKLOG = 1024
IP_BIND_ADDRESS_NO_PORT = 24
NO_CLIENT = '127.0.'
"""The prefix of a pod's own loopback addresses, which no client outside the pod can have."""


@dataclass(frozen=True, slots=True)
class Pod:
    addresses: Sequence[str]
    namespace: int
    """A descriptor of the pod's network namespace. The pod's shim keeps the namespace alive."""
    listening: Listening

    @property
    def address(self) -> str:
        return self.addresses[0]

    def close(self) -> None:
        os.close(self.namespace)
        self.listening.close()


def _bind_source(kind: socket.SocketKind, client: str, source: str, then: Then, sock: socket.socket | None) -> None:
    if sock is not None:
        if kind == socket.SOCK_STREAM:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if isinstance(client, aliases.Masqueraded):
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, aliases.MASQUERADE_MARK)
        sock.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        sock.bind((source, 0))
    then(sock)


def _join_ends(server: tuple[str, int], client: tuple[str, int], then: Then, sock: socket.socket | None) -> None:
    if sock is not None:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        # Until it is connected, it would attract the datagrams of other clients and lose some. No pod sends by `lo`.
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b'lo')
        sock.bind(server)
        sock.connect(client)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b'')
    then(sock)


class PodNetworks:
    """Creates the network namespaces of a node's pods, and opens sockets that reach them."""

    def __init__(
        self, env: Env, name: str, ids: UserIdMode | None, private: PrivateNetworkSettings | None = None
    ) -> None:
        """name: agents with the same name share the network. ids: the result of `userns.best_user_id_mode`."""
        self._name = name
        self.ids = ids
        self._holder = HolderClient(env, name, ids or UserIdMode.SINGLE, self._lost)
        self.node = NodeNamespace(self._holder, private) if private else None
        """The node's own network; None if it has the machine's."""
        self.families = [*map(family_of, private.pods)] if private else [IPV4]
        """The IP families of this node's pods."""
        self.features = Features()
        self.pods: dict[str, Pod] = {}
        """This agent's pods, by uid."""
        self._own: dict[str, str] = {}
        """Pod uids by address.
        These addresses are never dialled on the host's network, even if the pod has just ended."""
        self.changed: Callable[[str], None] = lambda uid: None
        """Called when a pod has been added to `pods` or removed from it."""
        self.reached: Callable[[str], None] = lambda uid: None
        """Called when `connect` has found a pod listening."""
        self.meshed = False
        """Whether the cluster may have other machines."""
        self.rerouted: Callable[[], None] = lambda: None
        """Called when the answers of `routes` have changed."""
        self._routed: frozenset[IPRange] = frozenset()
        self.admit: Callable[[str], Awaitable[None]] | None = None
        """Awaited with a pod's uid before it gets a network. May raise NetworkError."""
        self._pools = pools(self._fetch)
        self._members: Members | None = None
        self._router = 0
        self._preparing = asyncio.Lock()
        self._moved = asyncio.Event()

    async def prepare(self) -> None:
        """Start or find the holder. Raises NetworkError with a message for the user."""
        if self.ids is None:
            raise NetworkError('the kernel gives this user no user namespace')
        async with self._preparing:
            await self._holder.connected()
            router = self._spaces().router_id
            if self._router != router:
                await self._follow(router)

    async def probe(self) -> None:
        """Make a link and packet rules once, and choose the rules that the kernel has. Raises NetworkError."""
        await self._holder.ask('probe')
        try:
            await self._try_outlets()
        except OSError as first:
            log.info('packet rules were refused; trying others', err=await self.explain(first))
            try:
                await self._try_outlets()
            except OSError as e:
                raise NetworkError(self.features.explain(e)) from e

    async def _try_outlets(self) -> None:
        for family in self.families:
            (await self.outlet(ip_range(PROBE_ADDRESSES[family]))).close()

    async def explain(self, error: OSError) -> str:
        """Why the kernel has refused packet rules. It also updates `features`. Raises NetworkError."""
        with await self.netfilter() as sock:
            self.features = examine(Netlink(sock), self.families)
        return self.features.explain(error)

    async def _follow(self, router: int) -> None:
        messages = [*aliases.rules(self.node.pods if self.node else ())]
        if IPV6 in self.families:
            await self._holder.ask('ipv6')
            messages += source_check()
        try:
            with await self.netfilter() as rules:
                nft.commit(Netlink(rules), *messages)
        except OSError as e:
            why = await self.explain(e)
            if self.node is not None:
                raise NetworkError(why) from e
            log.warning('the kernel translates no addresses: pods see relayed clients in 241.0.0.0/8', err=why)
        members = Members(await self._control(NETLINK_ROUTE))
        if self._members is not None:
            self._members.close()
        self._members = members
        self._router = router
        self._moved.set()
        self._moved = asyncio.Event()

    async def router(self, other_than: int = 0) -> int:
        """Wait until a router exists whose id is not `other_than`, and return the id of its namespace."""
        while self._router in {0, other_than}:
            await self._moved.wait()
        return self._router

    def keeping(self) -> tuple[list[str], list[int]]:
        """Arguments and inherited descriptors of a zygote whose shims keep the networks; see `spaces`.

        Raises NetworkError before `prepare`.
        """
        spaces = self._spaces()
        return spaces.arguments(self._name), spaces.descriptors

    def user_namespace(self) -> int | None:
        """A descriptor of the user namespace that a container's process must join first; None as root."""
        user = self._spaces().user
        return None if user == NO_USER else user

    async def node_namespace(self, name: str) -> int:
        """A descriptor of the network namespace of a private node, which the caller closes. Raises NetworkError."""
        [namespace] = await self._holder.ask('find node', name=name)
        return namespace

    def is_node(self, address: str) -> bool:
        """Whether the address is that of this node's own network."""
        return self.node is not None and address == self.node.address

    def _addresses_of(self, address: str) -> Sequence[str]:
        return self.node.addresses_of(address) if self.node else (address,)

    def _spaces(self) -> Spaces:
        if self._holder.spaces is None:
            raise NetworkError('the pod networks are not prepared')
        return self._holder.spaces

    async def add(self, uid: str, address: str) -> int:
        """Create a pod's network namespace and return a descriptor, which the caller closes. Raises NetworkError.

        A pod with the address of a private node gets the node's namespace.
        """
        if self.node is not None and self.is_node(address):
            await self._join(uid, address, os.dup(await self.node.open()))
            return os.dup(self.pods[uid].namespace)
        if self.admit is not None:
            await self.admit(uid)
        namespace, *monitors = await self._holder.ask('add', **addressed(self._addresses_of(address)))
        self._keep(uid, address, namespace, monitors)
        return os.dup(namespace)

    async def adopt(self, uid: str, address: str, shim_pid: int) -> None:
        """Take over the network of a pod that a previous agent started. Raises NetworkError."""
        try:
            namespace = os.open(f'/proc/{shim_pid}/ns/net', os.O_RDONLY | os.O_CLOEXEC)
        except OSError as e:
            raise NetworkError(f'the network of the pod is gone: {e.strerror}') from e
        await self._join(uid, address, namespace)

    async def _join(self, uid: str, address: str, namespace: int) -> None:
        try:
            monitors = await self._holder.ask('join', [namespace], **addressed(self._addresses_of(address)))
        except BaseException:
            os.close(namespace)
            raise
        self._keep(uid, address, namespace, monitors)

    def _keep(self, uid: str, address: str, namespace: int, monitors: Sequence[int]) -> None:
        self.release(uid)
        *counts, sock = monitors
        addresses = self._addresses_of(address)
        self.pods[uid] = Pod(addresses, namespace, Listening(address, counts, socket.socket(fileno=sock)))
        self._own |= dict.fromkeys(addresses, uid)
        self.changed(uid)

    def release(self, uid: str) -> None:
        """Close our descriptors of a pod's namespace, which then ends with the pod's last process."""
        pod = self.pods.pop(uid, None)
        if pod is not None:
            self.changed(uid)
            for address in pod.addresses:
                self._own.pop(address, None)
            pod.close()

    async def remove(self, uid: str) -> None:
        """Make the pod unreachable. The kernel removes its network with its last process."""
        if uid in self.pods:
            pod = self.pods[uid]
            self.release(uid)
            if not self.is_node(pod.address):
                await self._holder.ask('leave', **addressed(pod.addresses))

    def has(self, address: str) -> bool:
        """Whether a pod with a network namespace has the address, on any node of this machine."""
        return address in self._own or (self._members is not None and address in self._members)

    def toward(self, kind: socket.SocketKind, client: str, pod: str, then: Then) -> None:
        """Call `then`, at once or soon, with a socket that can be connected to a pod, or with None if there is none.

        client: the source for NetworkPolicies; empty means the node. See `aliases` for the address that the pod sees.
        """
        source = aliases.source_for(client, pod, client_is_pod=self.has(client), private=self.node is not None)
        self._pools[family_of(pod), kind].take(partial(_bind_source, kind, client, source, then))

    def between(self, server: tuple[str, int], client: tuple[str, int], then: Then) -> None:
        """Call `then` with a UDP socket that has a non-pod server's address and is connected to a pod, or with None."""
        self._pools[family_of(server[0]), socket.SOCK_DGRAM].take(partial(_join_ends, server, client, then))

    async def connect(
        self, address: str, port: int, *, client: str = '', kind: socket.SocketKind = socket.SOCK_STREAM
    ) -> socket.socket:
        """Return a socket that is connected to a pod. `client` is as in `toward`. Raises OSError, NetworkError."""
        sock = await awaited(partial(self.toward, kind, client, address))
        try:
            if not self.has(address) and not ip_address(address).is_loopback:
                # An agent carries it: the answers of another machine's pod would not find an alias by the uplink.
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b'lo')
            await asyncio.get_running_loop().sock_connect(sock, (address, port))
        except BaseException:
            sock.close()
            raise
        uid = self._own.get(address, '')
        if uid in self.pods:
            self.reached(uid)
        return sock

    async def inside(self, uid: str, family: Family = IPV4) -> socket.socket:
        """Create a TCP socket inside the pod's network namespace. Raises NetworkError."""
        if uid not in self.pods:
            raise NetworkError('the network of the pod is gone')
        [fd] = await self._holder.sockets(family.domain, socket.SOCK_STREAM, inside=self.pods[uid].namespace)
        return socket.socket(fileno=fd)

    async def listen(self, address: str, port: int, *, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        """A socket that pods reach at an address that is no pod's. Raises OSError, NetworkError."""
        sock = await awaited(self._pools[family_of(address), kind].take)
        try:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            if kind == socket.SOCK_STREAM:
                sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            sock.bind((address, port))
            if kind == socket.SOCK_STREAM:
                sock.listen(BACKLOG)
        except OSError:
            sock.close()
            raise
        return sock

    async def outlet(self, pods: IPRange) -> Outlet:
        """Open the outlet for these pods' TCP connections to non-pod addresses. Raises OSError, NetworkError."""
        with ExitStack() as on_error, await self.netfilter() as rules:
            own = [pool for (family, _), pool in self._pools.items() if family is family_of(pods)]
            listener, datagrams = [on_error.enter_context(await awaited(pool.take)) for pool in own]
            queue = on_error.enter_context(await self.netfilter())
            outlet = Outlet(listener, datagrams, queue, rules, pods, features=self.features, meshed=self.meshed)
            on_error.pop_all()
        return outlet

    @asynccontextmanager
    async def uplink(self) -> AsyncIterator[Uplink]:
        """Give access to the router's link to other machines. Raises NetworkError."""
        with await self._control(NETLINK_ROUTE) as sock:
            yield Uplink(sock, self._spaces().router)

    def set_routed(self, pods: Iterable[IPRange]) -> None:
        """Record the pod ranges of other machines to which the uplink has routes."""
        before = self._routed
        self._routed = frozenset(pods)
        if before != self._routed:
            self.rerouted()

    def routes(self, address: str) -> bool:
        """Whether packets of pods reach this address without this agent."""
        return self.has(address) or any(ip_address(address) in pods for pods in self._routed)

    async def netfilter(self) -> socket.socket:
        """A socket for the packet rules of the router. Raises NetworkError."""
        return await self._control(NETLINK_NETFILTER)

    async def _fetch(self, family: Family, kind: int, count: int) -> list[int]:
        return await self._holder.sockets(family.domain, kind, count=count)

    async def _control(self, protocol: int) -> socket.socket:
        """A netlink socket in the router's namespace."""
        [fd] = await self._holder.sockets(socket.AF_NETLINK, socket.SOCK_RAW, protocol)
        return socket.socket(fileno=fd)

    def _lost(self) -> None:
        """Handle the holder's exit. The next holder may have another router, and another agent may start it first."""
        for pool in self._pools.values():
            pool.drain()
        if self._router:
            start_detached('pod networks', self._again())

    async def _again(self) -> None:
        try:
            await self.prepare()
            if self.node is not None:
                await self.node.register_again()
        except NetworkError as e:
            log.info('pod networks are lost', err=str(e))

    def close(self) -> None:
        """Release all pods. They keep their networks."""
        self._router = 0
        for uid in [*self.pods]:
            self.release(uid)
        if self._members is not None:
            self._members.close()
            self._members = None
        if self.node is not None:
            self.node.close()
        self._holder.close()
