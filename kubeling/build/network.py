"""The network of a RUN. As a pod, it has a localhost of its own, and reaches other hosts through a relay.

The container builds a router and its own link with the node's code. A fork that stays on the machine's network gets the
router's sockets, and makes each connection and flow anew from there.
"""

import asyncio
import os
import signal
import socket
import struct
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import partial
from typing import NoReturn

from kcore.env.readiness import ReadinessWatcher, watch_readable
from kcore.ip import IPV4, family_of, ip_address
from kcore.tasks import start_detached
from knode.network.netns import spaces
from knode.network.netns.features import Features, examine
from knode.network.netns.netlink import NETLINK_NETFILTER, Netlink
from knode.network.netns.outlet import Outlet
from knode.network.netns.queue import Packet
from knode.network.netns.router import Router
from knode.node.linux import host
from knode.node.linux.loopback import Endpoint
from knode.pods.volumes import etc
from kubeling.build.errors import BuildError
from kubeling.build.steps import Network

RANGE = IPV4.range('192.0.0.0/29')
"""RFC 7335 reserves it for use inside one host."""
ADDRESS = str(RANGE[2])
NAME_SERVERS = [str(RANGE[number]) for number in (3, 4, 5)]
"""The addresses that stand for the machine's name servers, which are often on its localhost."""
RESOLVER = '/etc/resolv.conf'
DNS_PORT = 53
FLOWS_MAX = 256
"""The most UDP flows. The oldest gives way."""
CHUNK_BYTES = 1 << 16
IP_PKTINFO = 8
_RESET = struct.pack('ii', 1, 0)
Flow = tuple[Endpoint, Endpoint]
"""A client and the server that it has addressed."""


def resolver(network: Network) -> bytes:
    """The container's /etc/resolv.conf."""
    text = host.read_file(RESOLVER) if os.path.exists(RESOLVER) else b''
    if network != 'default':
        return text
    others = [line for line in text.splitlines() if not line.lstrip().startswith(b'nameserver')]
    return b'\n'.join([*(f'nameserver {address}'.encode() for address in name_servers()), *others, b''])


def name_servers() -> dict[str, str]:
    """The machine's name servers, by the address that the container has for each."""
    found = etc.parse(resolver('host').decode(errors='replace')).addresses
    return dict(zip(NAME_SERVERS, found or ['127.0.0.1'], strict=False))


@contextmanager
def relayed() -> Iterator[Callable[[], None]]:
    """Run a relay. Yields the function that links a child with a new network namespace to it, or raises BuildError."""
    ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
    servers = name_servers()
    pid = os.fork()
    if not pid:
        ours.close()
        _relay(theirs, servers)
    theirs.close()
    try:
        yield partial(_link, ours)
    finally:
        ours.close()
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)


def _link(relay: socket.socket) -> None:
    """Make this process's network namespace a router, and move into a new one behind it."""
    try:
        router = Router(os.open('/proc/self/ns/net', os.O_RDONLY))
        router.begin()
        own = router.add([ADDRESS])
        sockets = [
            socket.socket(IPV4.domain),
            socket.socket(IPV4.domain, socket.SOCK_DGRAM),
            *(socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_NETFILTER) for _ in range(2)),
            socket.socket(IPV4.domain, socket.SOCK_RAW, socket.IPPROTO_UDP),
        ]
        socket.send_fds(relay, [b'.'], [sock.detach() for sock in sockets])
        answer = relay.recv(CHUNK_BYTES).decode() or 'the relay has ended'
        spaces.enter(own, spaces.CLONE_NEWNET)
    except OSError as e:
        answer = Features().explain(e)
    if answer != 'ready':
        raise BuildError(f"RUN gets no network of its own: {answer}. `--network host` gives it the machine's.")


def _relay(container: socket.socket, servers: Mapping[str, str]) -> NoReturn:
    features = Features()
    try:
        host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)
        _, descriptors, _, _ = socket.recv_fds(container, 1, 5)
        listener, datagrams, queue, rules, answers = (socket.socket(fileno=fd) for fd in descriptors)
        features = examine(Netlink(rules))
        outlet = Outlet(listener, datagrams, queue, rules, RANGE, features=features)
        for sock in (listener, datagrams, queue):
            sock.setblocking(False)
        container.send(b'ready')
        asyncio.run(_Relay(outlet, answers, servers).run())
    except OSError as e:
        container.send(features.explain(e).encode())
    finally:
        os._exit(1)


class _Relay:
    def __init__(self, outlet: Outlet, answers: socket.socket, servers: Mapping[str, str]) -> None:
        """answers: a raw socket in the router, which can send a datagram from any address and port."""
        self._outlet = outlet
        self._answers = answers
        self._servers = servers
        self._dialled: dict[Flow, asyncio.Task[socket.socket | None]] = {}
        self._flows: dict[Flow, tuple[socket.socket, ReadinessWatcher]] = {}

    async def run(self) -> NoReturn:
        loop = asyncio.get_running_loop()
        watch_readable(self._outlet.queue.fileno(), self._on_packets)
        watch_readable(self._outlet.datagrams, self._on_datagram)
        while True:
            client, address = await loop.sock_accept(self._outlet.listener)
            dialled = self._dialled.pop((address, client.getsockname()), None)
            start_detached('connection', _carry(client, await dialled if dialled else None))

    def _socket_for(self, server: Endpoint, kind: socket.SocketKind) -> tuple[socket.socket, Endpoint]:
        """A socket of the machine, and the endpoint to which it must connect. Raises OSError for a closed one."""
        name, port = server
        address = ip_address(name)
        if port == DNS_PORT and name in self._servers:
            name = self._servers[name]
        elif address.is_loopback or address.is_link_local or name.startswith('0.') or address in RANGE:
            raise ConnectionRefusedError
        return socket.socket(family_of(name).domain, kind | socket.SOCK_NONBLOCK), (name, port)

    def _on_packets(self) -> None:
        for packet in self._outlet.queue.packets():
            flow = packet.client, packet.server
            if flow in self._dialled and not self._dialled[flow].done():  # the client has sent its SYN again
                self._outlet.queue.drop(packet)
            else:
                self._dialled[flow] = start_detached('dial', self._dial(packet))

    async def _dial(self, packet: Packet) -> socket.socket | None:
        """Connect while the client's SYN waits, so that a closed port is closed to the client too."""
        sock = None
        try:
            sock, server = self._socket_for(packet.server, socket.SOCK_STREAM)
            await asyncio.get_running_loop().sock_connect(sock, server)
        except OSError:
            if sock is not None:
                sock.close()
            del self._dialled[packet.client, packet.server]
            self._outlet.refuse(packet)
            return None
        self._outlet.queue.accept(packet)
        return sock

    def _on_datagram(self) -> None:
        with suppress(OSError):  # a datagram may be lost
            data, [(_, _, original)], _, client = self._outlet.datagrams.recvmsg(CHUNK_BYTES, socket.CMSG_SPACE(16))
            flow = client, (IPV4.unpack(original[4:8]), int.from_bytes(original[2:4]))
            sock, _ = self._flows[flow] = self._flows.pop(flow) if flow in self._flows else self._open(flow)
            sock.send(data)

    def _open(self, flow: Flow) -> tuple[socket.socket, ReadinessWatcher]:
        if len(self._flows) >= FLOWS_MAX:
            oldest, watcher = self._flows.pop(next(iter(self._flows)))
            watcher.close()
            oldest.close()
        sock, server = self._socket_for(flow[1], socket.SOCK_DGRAM)
        sock.connect(server)
        return sock, watch_readable(sock, partial(self._on_answer, sock, *flow))

    def _on_answer(self, sock: socket.socket, client: Endpoint, server: Endpoint) -> None:
        with suppress(OSError):  # a datagram may be lost
            data = sock.recv(CHUNK_BYTES)
            header = struct.pack('>HHHxx', server[1], client[1], 8 + len(data))  # without the optional checksum
            source = socket.IPPROTO_IP, IP_PKTINFO, struct.pack('4x4s4x', IPV4.pack(server[0]))
            self._answers.sendmsg([header, data], [source], 0, (client[0], 0))


async def _carry(client: socket.socket, server: socket.socket | None) -> None:
    """Copy both ways until both sides have ended. If one breaks, the other gets a reset."""
    ends = [client, server] if server else [client]
    is_whole = False
    if server is not None:
        with suppress(ExceptionGroup):  # of the OSErrors by which a connection breaks
            async with asyncio.TaskGroup() as group:
                group.create_task(_copy(client, server))
                group.create_task(_copy(server, client))
            is_whole = True
    for sock in ends:
        if not is_whole:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET)
        sock.close()


async def _copy(source: socket.socket, target: socket.socket) -> None:
    loop = asyncio.get_running_loop()
    target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    while data := await loop.sock_recv(source, CHUNK_BYTES):
        await loop.sock_sendall(target, data)
    target.shutdown(socket.SHUT_WR)
