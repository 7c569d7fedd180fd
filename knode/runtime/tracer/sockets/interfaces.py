"""Shows a traced pod two interfaces, `lo` and `eth0` with the pod's address, in place of the machine's.

Source: netdevice(7), rtnetlink(7).
"""

import errno
import struct
from collections.abc import Iterator
from typing import NamedTuple

from kcore.ip import IPV4
from knode.node.linux import sockaddr
from knode.runtime.tracer.sockets.addresses import ANY, LOCALHOST, localhost_for

SIOCGIFNAME = 0x8910
SIOCGIFCONF = 0x8912
SIOCGIFFLAGS = 0x8913
SIOCGIFADDR = 0x8915
SIOCGIFDSTADDR = 0x8917
SIOCGIFBRDADDR = 0x8919
SIOCGIFNETMASK = 0x891B
SIOCGIFMTU = 0x8921
SIOCGIFHWADDR = 0x8927
SIOCGIFINDEX = 0x8933
SIOCGIFTXQLEN = 0x8942
IOCTLS = (
    SIOCGIFNAME, SIOCGIFCONF, SIOCGIFFLAGS, SIOCGIFADDR, SIOCGIFDSTADDR, SIOCGIFBRDADDR, SIOCGIFNETMASK, SIOCGIFMTU,
    SIOCGIFHWADDR, SIOCGIFINDEX, SIOCGIFTXQLEN,
)  # fmt: skip
IFREQ = struct.Struct('16s24s')
NLMSG_ERROR = 2
RTM_NEWLINK = 16
RTM_GETLINK = 18
RTM_NEWADDR = 20
RTM_NEWROUTE = 24
RTM_GETROUTE = 26
NLM_F_MULTI = 2
IFLA_ADDRESS = 1
IFLA_IFNAME = 3
IFLA_MTU = 4
IFLA_TXQLEN = 13
IFLA_OPERSTATE = 16
IF_OPER_UP = 6
IFA_ADDRESS = 1
IFA_LOCAL = 2
IFA_LABEL = 3
IFA_F_PERMANENT = 0x80
RTA_DST = 1
RTA_OIF = 4
RTA_GATEWAY = 5
RTA_PREFSRC = 7
RT_TABLE_MAIN = 254
RTPROT_BOOT = 3
RTN_UNICAST = 1
_HEADER = struct.Struct('=IHH8s')
"""struct nlmsghdr: length, type, flags, and the sequence number with the port."""
_INT = struct.Struct('=i')
_REQUEST = _INT.size + _HEADER.size
"""Where a struct nlmsgerr repeats the body of its request."""
_INDEX = slice(4, 8)
"""The number of the interface in a struct ifinfomsg or ifaddrmsg."""
_ERROR = struct.Struct('=i4xH')
"""The start of a struct nlmsgerr: the negated errno, and the type of the request."""
_DESTINATION = struct.pack('=HH', 8, RTA_DST)
"""The length and type with which the attribute for an IPv4 destination begins."""
_UP = 0x10041
"""IFF_UP, IFF_RUNNING and IFF_LOWER_UP."""


def _attributes(values: dict[int, bytes]) -> bytes:
    return b''.join(struct.pack('=HH', 4 + len(v), key) + v + bytes(-len(v) % 4) for key, v in values.items())


class Interface(NamedTuple):
    number: int
    name: bytes
    address: str
    prefix: int
    scope: int
    flags: int
    hardware_type: int
    mac: bytes
    mtu: int

    def link_message(self) -> bytes:
        """struct ifinfomsg with its attributes."""
        values = {
            IFLA_IFNAME: self.name + b'\0',
            IFLA_ADDRESS: self.mac,
            IFLA_MTU: _INT.pack(self.mtu),
            IFLA_TXQLEN: _INT.pack(0),
            IFLA_OPERSTATE: bytes([IF_OPER_UP]),
        }
        return struct.pack('=xxHiI4x', self.hardware_type, self.number, self.flags) + _attributes(values)

    def address_message(self) -> bytes:
        """struct ifaddrmsg with its attributes."""
        packed = IPV4.pack(self.address)
        head = struct.pack('=BBBBi', IPV4.domain, self.prefix, IFA_F_PERMANENT, self.scope, self.number)
        return head + _attributes({IFA_ADDRESS: packed, IFA_LOCAL: packed, IFA_LABEL: self.name + b'\0'})

    def ifreq(self, request: int) -> bytes:
        """The struct ifreq that answers an ioctl about this interface."""
        netmask = str(IPV4.range(f'{ANY}/{self.prefix}').netmask)
        addresses = {SIOCGIFBRDADDR: ANY, SIOCGIFNETMASK: netmask}
        others = {
            SIOCGIFNAME: _INT.pack(self.number),
            SIOCGIFINDEX: _INT.pack(self.number),
            SIOCGIFFLAGS: struct.pack('=H', self.flags & 0xFFFF),
            SIOCGIFMTU: _INT.pack(self.mtu),
            SIOCGIFTXQLEN: _INT.pack(0),
            SIOCGIFHWADDR: struct.pack('=H', self.hardware_type) + self.mac,
        }
        value = others.get(request) or sockaddr.encode(IPV4, (addresses.get(request, self.address), 0))
        return IFREQ.pack(self.name, value)


class Interfaces:
    """The interfaces of one pod."""

    def __init__(self, address: str, gateway: str) -> None:
        self.gateway = gateway
        mac = b'\x0a\x58' + IPV4.pack(address)
        self._lo = Interface(
            1, b'lo', LOCALHOST, 16, scope=254, flags=_UP | 0x8, hardware_type=772, mac=bytes(6), mtu=65536
        )
        self.eth0 = Interface(2, b'eth0', address, 32, scope=0, flags=_UP | 0x1002, hardware_type=1, mac=mac, mtu=1500)
        self.both = self._lo, self.eth0

    def listed(self) -> bytes:
        """The array of struct ifreq that SIOCGIFCONF returns."""
        return b''.join(interface.ifreq(SIOCGIFADDR) for interface in self.both)

    def answer(self, request: int, ifreq: bytes) -> bytes | None:
        """The answer to an ioctl about one interface; None if the pod has no such interface."""
        name, value = IFREQ.unpack(ifreq)
        if request == SIOCGIFNAME:
            found = [one for one in self.both if one.number == _INT.unpack_from(value)[0]]
        else:
            found = [one for one in self.both if one.name == name.partition(b'\0')[0]]
        return found[0].ifreq(request) if found else None

    def rewritten(self, datagram: bytes) -> bytes:
        """A datagram of the kernel's NETLINK_ROUTE as the pod sees it. It may be empty."""
        messages = []
        while len(datagram) >= _HEADER.size:
            length, kind, flags, addressee = _HEADER.unpack_from(datagram)
            if not _HEADER.size <= length <= len(datagram):
                break
            for new_kind, body in self._replace(kind, datagram[_HEADER.size : length], bool(flags & NLM_F_MULTI)):
                new_flags = flags if new_kind == kind else 0
                messages.append(_HEADER.pack(_HEADER.size + len(body), new_kind, new_flags, addressee) + body)
            datagram = datagram[length + -length % 4 :]
        return b''.join(messages) + datagram

    def _replace(self, kind: int, body: bytes, is_listing: bool) -> Iterator[tuple[int, bytes]]:
        """The messages in place of one."""
        if kind == NLMSG_ERROR and self._misses_eth0(body):
            yield RTM_NEWLINK, self.eth0.link_message()
        elif kind == NLMSG_ERROR and _has_failed(body, RTM_GETROUTE, errno.ENETUNREACH):
            yield self._route_to(body[_REQUEST:])
        elif kind < RTM_NEWLINK:  # the messages of netlink itself
            yield kind, body
        elif is_listing:
            yield from ((kind, entry) for entry in self._entries(kind, body))
        elif kind == RTM_NEWLINK:
            yield self._link_like(body)
        elif kind == RTM_NEWROUTE:
            yield self._route_to(body)
        else:
            yield _error(errno.ENOENT)

    def _entries(self, kind: int, body: bytes) -> list[bytes]:
        """The pod's entries of a listing. They replace the one about localhost, because every machine has that."""
        is_lo = body[_INDEX] == _INT.pack(self._lo.number)
        localhost = IPV4.pack(LOCALHOST)
        if kind == RTM_NEWLINK and is_lo:
            return [one.link_message() for one in self.both]
        if kind == RTM_NEWADDR and is_lo and _attributes({IFA_ADDRESS: localhost}) in body:
            return [one.address_message() for one in self.both]
        if kind == RTM_NEWROUTE and _attributes({RTA_DST: localhost}) in body:
            return [self._route(b''), body]
        return []

    def _link_like(self, body: bytes) -> tuple[int, bytes]:
        """The answer about one link. The machine's answer has the number or the name that the pod has asked for."""
        for one in self.both:
            if body[_INDEX] == _INT.pack(one.number) or _attributes({IFLA_IFNAME: one.name + b'\0'}) in body:
                return RTM_NEWLINK, one.link_message()
        return _error(errno.ENODEV)

    def _route_to(self, body: bytes) -> tuple[int, bytes]:
        """The answer about the route to one address. body: the pod's request, or the machine's answer."""
        if body[:1] != bytes([IPV4.domain]):
            return _error(errno.ENETUNREACH)
        destination = body.partition(_DESTINATION)[2][: IPV4.size]
        if destination and localhost_for(IPV4.unpack(destination)):
            return RTM_NEWROUTE, body
        return RTM_NEWROUTE, self._route(destination)

    def _misses_eth0(self, body: bytes) -> bool:
        """Whether an error message, which repeats its request, says that the machine has no link like `eth0`."""
        if not _has_failed(body, RTM_GETLINK, errno.ENODEV):
            return False
        return body[_REQUEST:][_INDEX] == _INT.pack(self.eth0.number) or b'eth0\0' in body

    def _route(self, destination: bytes) -> bytes:
        """struct rtmsg with its attributes. Without a destination it is the default route."""
        values = {RTA_DST: destination} if destination else {}
        values |= {
            RTA_GATEWAY: IPV4.pack(self.gateway),
            RTA_OIF: _INT.pack(self.eth0.number),
            RTA_PREFSRC: IPV4.pack(self.eth0.address),
        }
        head = struct.pack('=BBxxBBxB4x', IPV4.domain, 8 * len(destination), RT_TABLE_MAIN, RTPROT_BOOT, RTN_UNICAST)
        return head + _attributes(values)


def _has_failed(body: bytes, request: int, error: int) -> bool:
    """Whether a struct nlmsgerr reports this error for this kind of request."""
    return _ERROR.unpack_from(body) == (-error, request)


def _error(error: int) -> tuple[int, bytes]:
    return NLMSG_ERROR, _INT.pack(-error) + _HEADER.pack(_HEADER.size, 0, 0, b'')
