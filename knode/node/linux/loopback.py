"""Where the sockets of traced pods really are in the machine's 127.0.0.0/8.

A traced pod has no network namespace. Its tracer, the agents and the ingress translate addresses by these rules:

- A loopback address is itself. A private address lies in the cluster's block, at its offset in its range.
- A pod's `127.0.0.1` and `::1` are two further addresses, at the far end of the blocks of load balancers and nodes.
- A port is itself, unless the machine refuses it: it is privileged, or a program has it on all addresses. Then a
  substitute above the kernel's ephemeral ports takes its place.

The processes share facts as marks. A mark is the name of an abstract Unix socket, so it ends with its process.
"""

import ctypes
import errno
import fcntl
import socket
import struct
from collections.abc import Sequence

from kcore.ip import IPV4, IPV4_LOOPBACK_PREFIX
from kcore.ports import bind_error, spare_address

Endpoint = tuple[str, int]
BLOCKS = 32
POD_OCTET = 64
SERVICES = 96
NODES = 128
BALANCERS = 192
"""The second octets of the first blocks; see `kubeling.cluster.settings.layout`."""
OF_CLUSTER = (POD_OCTET, SERVICES, BALANCERS)
"""The blocks whose addresses never stand for the machine."""
UNKNOWN_CLIENT = '127.255.255.2'
"""Stands for a client whose own address a server cannot be shown. The kernel would show 127.0.0.1."""

PRIVILEGED_PORTS = 1024
LOW_SUBSTITUTES = 63_000
HIGH_SUBSTITUTES = range(64_100, 65_509)
"""The substitutes of unprivileged ports. Their number is prime, so that round ports get different ones."""
_MARKS = '\0kubeling/traced/'
_LOOPBACK = 127 << 24
_SIOCGIFCONF = 0x8912
_IFCONF = struct.Struct('=i4xQ')
_IFREQ = struct.Struct('=20x4s16x')
"""struct ifreq, of which only the IPv4 address is read."""
_INTERFACES_MAX = 64


def _number(address: str) -> int:
    return int.from_bytes(IPV4.pack(address))


def _text(number: int) -> str:
    return IPV4.unpack(number.to_bytes(4))


def block_of(address: str) -> int:
    """The number of the cluster's block that a loopback address or range lies in."""
    return int(address.split('.')[1]) % BLOCKS


def owner_of(address: str) -> int:
    """What a loopback address is allocated to, such as POD_OCTET or NODES; 0 for an address outside 127.0.0.0/8."""
    return int(address.split('.')[1]) // BLOCKS * BLOCKS if address.startswith(IPV4_LOOPBACK_PREFIX) else 0


def localhosts(pod: str) -> dict[str, str]:
    """The real addresses of `127.0.0.1` and `::1` in the pod that has this real address."""
    _, second, third, fourth = IPV4.pack(pod)
    owners = {'127.0.0.1': BALANCERS, '::1': NODES}
    return {name: f'127.{owner + second % BLOCKS}.{255 - third}.{fourth}' for name, owner in owners.items()}


class AddressMap:
    """Maps a cluster's private ranges one to one onto its loopback block. Other addresses stay as they are."""

    def __init__(self, block: int = 0, ranges: Sequence[str] = ()) -> None:
        """ranges: the private ranges of pods and of Services, of which the first /16 is mapped."""
        self.block = block
        self.ranges = tuple(ranges)
        self._spans = [
            (int(private[0]), _LOOPBACK | (owner + block) << 16, min(private.num_addresses, 1 << 16))
            for private, owner in zip(map(IPV4.range, ranges), (POD_OCTET, SERVICES), strict=False)
        ]

    def real(self, address: str) -> str:
        """The address on the machine for an IPv4 address of the cluster."""
        for private, real, size in self._spans:
            offset = _number(address) - private
            if 0 <= offset < size:
                return _text(real + offset)
        return address

    def shown(self, address: str) -> str:
        """The address in the cluster for an IPv4 address of the machine."""
        for private, real, size in self._spans:
            offset = _number(address) - real
            if 0 <= offset < size:
                return _text(private + offset)
        return address

    def pod_at(self, address: str) -> str:
        """The address of the pod that would have a socket at an address of the machine, also as its localhost."""
        if owner_of(address) in {BALANCERS, NODES}:  # the inverse of `localhosts`
            _, _, third, fourth = IPV4.pack(address)
            address = f'127.{POD_OCTET + block_of(address)}.{255 - third}.{fourth}'
        return self.shown(address) if IPV4.is_address(address) else address

    def listeners_of(self, pod: str, of_machine: Sequence[Endpoint]) -> list[Endpoint] | None:
        """A traced pod's listeners among the machine's, as the pod names them; None if a port cannot be told."""
        real = self.real(pod)
        names = {real: pod} | {address: name for name, address in localhosts(real).items()}
        own = [(names[address], port) for address, port in of_machine if address in names]
        if any(port in HIGH_SUBSTITUTES for _, port in own):
            return None
        low = {substitute(port): port for port in range(PRIVILEGED_PORTS)}
        return [(name, low.get(port, port)) for name, port in own]

    def _is_traced(self, address: str) -> bool:
        return (owner_of(address) == POD_OCTET and self.shown(address) != address) or is_marked(address)

    def refusal(self, kind: int, address: str, port: int) -> int:
        """The errno for which a real address cannot have a port; 0 if it can. kind: the socket's type. Raises OSError.

        The agents and the ingress share ports by SO_REUSEPORT, also with a published port. A pod does not.
        """
        if not self._is_traced(address):
            return bind_error(kind, spare_address(), port, shared=True)
        return errno.EADDRINUSE if is_marked(published_mark(port)) else bind_error(kind, spare_address(), port)

    def real_port(self, kind: int, address: str, port: int) -> int:
        """The port to dial for a port of a real loopback address. Raises OSError.

        A program of the machine that listens on all addresses must not answer in place of a traced pod or a Service.
        """
        if is_marked(moved_mark(kind, address, port)):
            return substitute(port)
        if not port or not self.refusal(kind, address, port):
            return port
        return substitute(port) if owner_of(address) in {SERVICES, BALANCERS} or self._is_traced(address) else port


class AddressMarks:
    """The marks that this process holds. The real address of each traced pod is a mark."""

    def __init__(self) -> None:
        self._held: dict[str, socket.socket] = {}

    def add(self, name: str) -> None:
        """Set a mark, unless a process holds it already. Raises OSError."""
        if name in self._held:
            return
        sock = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        try:
            sock.bind(_MARKS + name)
        except OSError as e:
            sock.close()
            if e.errno != errno.EADDRINUSE:
                raise
        else:
            self._held[name] = sock

    def discard(self, name: str) -> None:
        if name in self._held:
            self._held.pop(name).close()

    def clear(self) -> None:
        for name in [*self._held]:
            self.discard(name)


def is_marked(name: str) -> bool:
    """Whether any process holds the mark. Raises OSError.

    A tracer is in its pod's Landlock domain, where the kernel answers EPERM for a mark that another process holds.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
        return sock.connect_ex(_MARKS + name) in {0, errno.EPERM}


def moved_mark(kind: int, address: str, port: int) -> str:
    """The mark which says that a port of a real address is served at its substitute. kind: the socket's type."""
    return f'{address}/{kind:d}/{port}'


def exact_mark(real: Endpoint) -> str:
    """The mark which says that a pod has bound a real TCP endpoint by its own address, and not by a wildcard."""
    return f'exact/{real[0]}/{real[1]}'


def block_mark(block: int) -> str:
    """The mark which says that the private addresses of a cluster are mapped onto its block on this machine."""
    return f'block/{block}'


def published_mark(port: int) -> str:
    """The mark that keeps pods off a port which `--publish` needs on all addresses of the machine."""
    return f'published/{port}'


def substitute(port: int) -> int:
    """The port that takes the place of one which the machine refuses."""
    return LOW_SUBSTITUTES + port if port < PRIVILEGED_PORTS else HIGH_SUBSTITUTES[port % len(HIGH_SUBSTITUTES)]


def outer_address() -> str:
    """An IPv4 address of this machine outside 127.0.0.0/8; empty if it has none. Raises OSError."""
    entries = ctypes.create_string_buffer(_IFREQ.size * _INTERFACES_MAX)
    with socket.socket(IPV4.domain, socket.SOCK_DGRAM) as sock:
        size, _ = _IFCONF.unpack(fcntl.ioctl(sock, _SIOCGIFCONF, _IFCONF.pack(len(entries), ctypes.addressof(entries))))
    addresses = (IPV4.unpack(packed) for (packed,) in _IFREQ.iter_unpack(entries.raw[:size]))
    return next((address for address in addresses if not address.startswith(IPV4_LOOPBACK_PREFIX)), '')
