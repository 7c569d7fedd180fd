"""What the tracer knows about the sockets of a pod, and the system calls by which it learns and changes more.

The tracer cannot take a descriptor from a thread, because Docker denies pidfd_getfd. So the thread makes the calls.
"""

import contextlib
import os
import socket
import struct
from collections import OrderedDict
from collections.abc import Generator, Iterator

from kcore.ip import IPV4, IPV6, Family
from kcore.tracing.answers import InjectedCall, Step
from kcore.tracing.system import failure
from knode.node.linux import host, sockaddr
from knode.node.linux.loopback import Endpoint
from knode.runtime.tracer.threads import Pod, PodThread

type Calls[T] = Generator[Step, int, T]
"""Like `Steps`, for a part of a handler that returns something else than a result."""
INT = struct.Struct('=i')
RECENT_MAX = 8_192
"""The most peers that are remembered for one UDP socket. The one that was used longest ago gives way."""
NEWEST_KEPT = 4_096
"""So many of the newest entries of `WhileOpen` stay in any case, since a socket may be on its way between processes."""
FLOW_S = 120.0
"""How long after a datagram one in the other direction counts as its answer: nf_conntrack_udp_timeout_stream."""
ROUTING = -1
"""The kind of a NETLINK_ROUTE socket."""
_PROTOCOLS = {
    b'TCP\0': (IPV4, socket.SOCK_STREAM),
    b'UDP\0': (IPV4, socket.SOCK_DGRAM),
    b'TCPv6\0': (IPV6, socket.SOCK_STREAM),
    b'UDPv6\0': (IPV6, socket.SOCK_DGRAM),
}


class Recent[K, T](OrderedDict[K, T]):
    """A mapping that keeps the RECENT_MAX entries that were stored last."""

    def store(self, key: K, value: T) -> None:
        self[key] = value
        self.move_to_end(key)
        if len(self) > RECENT_MAX:
            self.popitem(last=False)


class WhileOpen[K, T]:
    """A mapping whose entries each belong to a socket, and stay at least as long as the pod has that open.

    `close` does not stop, because it is so frequent. So the pod's descriptors are listed whenever the mapping is full.
    """

    def __init__(self) -> None:
        self.values: dict[K, T] = {}
        self._labels: dict[K, bytes] = {}
        """The socket of each entry, as `PodThread.descriptor` names it. The oldest comes first."""
        self._limit = 2 * NEWEST_KEPT

    def store(self, thread: PodThread, label: bytes, key: K, value: T) -> None:
        self.values[key] = value
        self._labels.pop(key, None)
        self._labels[key] = label
        if len(self._labels) >= self._limit:
            self._forget_closed(thread.container.pod)

    def _forget_closed(self, pod: Pod) -> None:
        descriptors = [label for label, _ in descriptors_of(pod)]
        still_open = set(descriptors)
        for key in list(self._labels)[:-NEWEST_KEPT]:
            if self._labels[key] not in still_open:
                del self._labels[key], self.values[key]
        # The longer the listing, the later the next one. So its cost for each new socket is constant.
        self._limit = len(self._labels) + max(NEWEST_KEPT, len(descriptors))


def descriptors_of(pod: Pod) -> Iterator[tuple[bytes, PodThread]]:
    """What /proc says that each descriptor of the pod's processes is, with a thread that has it."""
    listed = set()
    for thread in pod.threads.values():
        if thread.process in listed:
            continue
        with contextlib.suppress(OSError):  # the thread is ending, and then another one shows the same descriptors
            numbers = os.listdir(f'/proc/{thread.tid}/fd')
            for number in numbers:
                with contextlib.suppress(OSError):  # closed meanwhile
                    yield thread.descriptor(int(number)), thread
            if os.listdir(f'/proc/{thread.tid}/fd'):  # it has outlived the listing
                listed.add(thread.process)


class Socket:
    """One socket of the pod."""

    __slots__ = (
        'bound',
        'dialled',
        'family',
        'heard',
        'is_masqueraded',
        'is_sealed',
        'kind',
        'port',
        'real',
        'receivers',
        'senders',
    )

    def __init__(self, family: Family, kind: int) -> None:
        self.family = family
        self.kind = kind
        """SOCK_STREAM for TCP, SOCK_DGRAM for UDP, SOCK_RAW for other IP sockets, ROUTING, or 0 for any other."""
        self.bound: Endpoint | None = None
        """The real endpoint, unless only connect(2) has given it one."""
        self.is_sealed = False
        """Whether a UDP socket gives its peer's seal to all that it sends."""
        self.is_masqueraded = False
        """Whether the server of a TCP socket is to see the node in the place of the pod."""
        self.port = 0
        """The port to which the pod has bound it, as the pod sees that."""
        self.heard: Recent[Endpoint, float] | None = None
        """When a UDP socket has last received from each peer. NetworkPolicies always allow an answer."""
        self.dialled: Endpoint | None = None
        """The endpoint that the pod has given to connect(2)."""
        self.real: Endpoint | None = None
        """The real endpoint of a UDP socket that has sent a datagram to an address."""
        self.senders: Recent[Endpoint, Endpoint] | None = None
        """The endpoint that a UDP socket has addressed, by the real one. Answers must seem to come from it."""
        self.receivers: Recent[Endpoint, Endpoint] | None = None
        """The real endpoint that a UDP socket has heard from, by the one that it was shown. Answers go there."""

    def note_heard(self, peer: Endpoint) -> None:
        self.heard = self.heard or Recent()
        self.heard.store(peer, host.monotonic())

    def may_answer(self, peer: Endpoint) -> bool:
        return self.heard is not None and peer in self.heard and host.monotonic() - self.heard[peer] < FLOW_S

    def note_sender(self, real: Endpoint, shown: Endpoint) -> None:
        self.senders = self.senders or Recent()
        self.senders.store(real, shown)

    def note_receiver(self, shown: Endpoint, real: Endpoint) -> None:
        self.receivers = self.receivers or Recent()
        self.receivers.store(shown, real)

    @property
    def has_ports(self) -> bool:
        return self.kind in {socket.SOCK_STREAM, socket.SOCK_DGRAM}


def recognise(thread: PodThread) -> Socket | None:
    """Like `identify`, but without a call of the thread. That works only for TCP and UDP."""
    try:
        protocol = os.getxattr(f'/proc/{thread.tid}/fd/{thread.integer(0)}', 'system.sockprotoname')
    except OSError:  # gVisor lacks the attribute
        return None
    return Socket(*_PROTOCOLS[protocol]) if protocol in _PROTOCOLS else None


def identify(thread: PodThread) -> Calls[Socket]:
    """Find out what the socket in the first argument of the stopped call is. Raises OSError."""
    domain = yield from option(thread, socket.SOL_SOCKET, socket.SO_DOMAIN)
    if domain not in {IPV4.domain, IPV6.domain, socket.AF_NETLINK}:
        return Socket(IPV4, 0)
    number = yield from option(thread, socket.SOL_SOCKET, socket.SO_PROTOCOL)
    if domain == socket.AF_NETLINK:
        return Socket(IPV4, ROUTING if number == socket.NETLINK_ROUTE else 0)
    family = IPV4 if domain == IPV4.domain else IPV6
    if number in {socket.IPPROTO_ICMP, socket.IPPROTO_ICMPV6}:
        return Socket(family, socket.SOCK_RAW)
    kind = yield from option(thread, socket.SOL_SOCKET, socket.SO_TYPE)
    return Socket(family, kind)


def option(thread: PodThread, level: int, name: int) -> Calls[int]:
    """Read an integer option of the stopped call's socket. Raises OSError."""
    value = thread.put(INT.pack(0) + INT.pack(INT.size))
    result = yield InjectedCall('getsockopt', thread.integer(0), level, name, value, value + INT.size)
    if result < 0:
        raise failure(-result)
    return read_int(thread, value)


def set_option(thread: PodThread, level: int, name: int, value: int) -> InjectedCall:
    """The call that sets an integer option of the stopped call's socket."""
    return InjectedCall('setsockopt', thread.integer(0), level, name, thread.put(INT.pack(value)), INT.size)


def real_name(thread: PodThread, call: str, fd: int | None = None) -> Calls[Endpoint | None]:
    """What getsockname or getpeername says about a socket, by default the stopped call's; None if it fails."""
    size = thread.put(INT.pack(sockaddr.BYTES_MAX) + bytes(sockaddr.BYTES_MAX))
    yield InjectedCall(call, thread.integer(0) if fd is None else fd, size + INT.size, size)
    found = read_address(thread, size + INT.size, sockaddr.BYTES_MAX)
    return found[1] if found else None


def read_int(thread: PodThread, pointer: int) -> int:
    return int(INT.unpack(thread.read(pointer, INT.size))[0])


def read_address(thread: PodThread, pointer: int, size: int) -> tuple[Family, Endpoint] | None:
    """Read a socket address from the thread's memory; None if it is no whole IP address. Raises OSError."""
    if not pointer or size <= 0:
        return None
    data = thread.read(pointer, min(size, sockaddr.BYTES_MAX))
    family = sockaddr.family_in(data)
    return (family, sockaddr.decode(family, data)) if family else None
