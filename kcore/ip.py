"""IP addresses and ranges of both families, and `HOST:PORT`.

Code derives the family from the address. Code that works with one family alone, such as a packet format or
127.0.0.0/8, names `IPV4` or `IPV6`. No other module imports `ipaddress` or names a socket's address family.

The holder of pod networks imports this module, so it uses only quick parts of the standard library.
"""

import ipaddress
import socket
from collections.abc import Iterable
from functools import lru_cache

IPAddress = ipaddress.IPv4Address | ipaddress.IPv6Address
IPRange = ipaddress.IPv4Network | ipaddress.IPv6Network
"""The addresses that share a prefix. `address in range` is false for an address of the other family."""
_ADDRESS_CHARS_MAX = 45


class Family:
    """IPv4 or IPv6. Its methods refuse addresses of the other family."""

    def __init__(self, name: str, domain: socket.AddressFamily, address: type[IPAddress], block: type[IPRange]) -> None:
        self.name = name
        """The family as Kubernetes spells it."""
        self.domain = domain
        """The first argument of socket(2)."""
        self.bits = address(0).max_prefixlen
        self.size = self.bits // 8
        """The length of an address in bytes."""
        self.wildcard = str(address(0))
        self._address = address
        self._range = block

    def __repr__(self) -> str:
        return self.name

    def address(self, value: str | int) -> IPAddress:
        """Make an address from its text or its number. Raises ValueError."""
        return self._address(value)

    def range(self, text: str, *, strict: bool = True) -> IPRange:
        """Make a range as `ip_range` does. Raises ValueError."""
        return self._range(text, strict)

    def is_address(self, text: str) -> bool:
        """Whether the text is an address in its usual form. A socket would also take `0`, `127.1` or a name."""
        return isinstance(parse_ip(text), self._address)

    def pack(self, address: str) -> bytes:
        """The bytes of an address in network order. Raises OSError."""
        return socket.inet_pton(self.domain, address)

    def unpack(self, packed: bytes) -> str:
        """The text of an address whose bytes are in network order. Raises ValueError."""
        return socket.inet_ntop(self.domain, packed)


IPV4 = Family('IPv4', socket.AF_INET, ipaddress.IPv4Address, ipaddress.IPv4Network)
IPV6 = Family('IPv6', socket.AF_INET6, ipaddress.IPv6Address, ipaddress.IPv6Network)
FAMILIES = (IPV4, IPV6)
IPV4_LOOPBACK = IPV4.range('127.0.0.0/8')
"""The range that holds the addresses of a loopback cluster. IPv6 has no such range."""
IPV4_LOOPBACK_PREFIX = '127.'
"""The start of the text of each address in `IPV4_LOOPBACK`, for tests that must not parse."""


def family_of(value: str | IPAddress | IPRange) -> Family:
    """The family of an address or a range. A text is not validated, and a host name counts as IPv4."""
    is_ipv6 = ':' in value if isinstance(value, str) else value.version == 6
    return IPV6 if is_ipv6 else IPV4


def families_of(ranges: str) -> tuple[Family, ...]:
    """The families of ranges that are separated by commas. The text is not validated."""
    return tuple(map(family_of, ranges.split(',')))


def of_family(family: Family, texts: Iterable[str]) -> str:
    """The first address or range of a family; empty if there is none."""
    for text in texts:
        if family_of(text) is family:
            return text
    return ''


def ip_address(value: str | bytes) -> IPAddress:
    """Make an address from its text or its packed form. Raises ValueError."""
    return ipaddress.ip_address(value)


def ip_range(text: str, *, strict: bool = True) -> IPRange:
    """Make a range from `ADDRESS/LENGTH`, `ADDRESS/NETMASK` or a single address. Raises ValueError.

    strict: refuse an address with bits beyond the prefix, instead of clearing them.
    """
    return ipaddress.ip_network(text, strict)


def ip_ranges(text: str, *, strict: bool = True) -> tuple[IPRange, ...]:
    """Read one range, or one of each family with a comma between them. The first is primary. Raises ValueError."""
    ranges = tuple(ip_range(part.strip(), strict=strict) for part in text.split(','))
    if len({*map(family_of, ranges)}) < len(ranges):
        raise ValueError(f'{text} has more than one range of an IP family')
    return ranges


def join_ranges(ranges: Iterable[IPRange]) -> str:
    """Write ranges as `ip_ranges` reads them."""
    return ','.join(map(str, ranges))


_cached_address = lru_cache(maxsize=4096)(ipaddress.ip_address)


def parse_ip(text: str) -> IPAddress | None:
    """Read an address as Go's `net.ParseIP` does, which refuses a zone. None if the text is no address."""
    if len(text) > _ADDRESS_CHARS_MAX or '%' in text:
        return None
    try:
        return _cached_address(text)
    except ValueError:
        return None


def parse_cidr(text: str) -> IPRange | None:
    """Read a range as Go's `net.ParseCIDR` does, which needs a prefix length. None if the text is no range."""
    address, _, length = text.partition('/')
    if parse_ip(address) is None or not length.isdecimal():
        return None
    try:
        return ip_range(text, strict=False)
    except ValueError:
        return None


def canonical_address(address: str) -> str:
    """The one spelling of an IPv6 address that sockets report. Any other text is returned as it is."""
    return str(parse_ip(address) or address) if ':' in address else address


def within(host: str, ranges: Iterable[IPRange]) -> bool:
    """Whether one of the ranges has this address. False for a name."""
    address = parse_ip(host)
    return address is not None and any(address in one for one in ranges)


def pack_address(address: str) -> bytes:
    """The bytes of an address of either family, in network order. Raises OSError."""
    return family_of(address).pack(address)


def unpack_address(data: bytes) -> str:
    """The text of an address of either family. Raises ValueError."""
    return (IPV4 if len(data) == IPV4.size else IPV6).unpack(data)


def unmapped(address: IPAddress) -> IPAddress:
    """The IPv4 address inside `::ffff:a.b.c.d`. Any other address is returned as it is."""
    return getattr(address, 'ipv4_mapped', None) or address


def is_mapped(address: IPAddress | None) -> bool:
    """Whether an address has the form `::ffff:a.b.c.d`."""
    return getattr(address, 'ipv4_mapped', None) is not None


def covers(whole: IPRange, part: IPRange) -> bool:
    """Whether `whole` has every address of `part`. False for ranges of different families."""
    return whole.prefixlen <= part.prefixlen and part.network_address in whole


def is_loopback(host: str) -> bool:
    """Whether a host, as written in an address, is plainly this machine. No name is resolved."""
    return host in ('localhost', '::1') or (host.startswith(IPV4_LOOPBACK_PREFIX) and host.replace('.', '').isdigit())


def join_address(host: str, port: int | str) -> str:
    """Write `HOST:PORT`, with brackets around an IPv6 address."""
    return f'[{host}]:{port}' if ':' in host else f'{host}:{port}'


def split_address(value: str) -> tuple[str, int]:
    """Read `HOST:PORT`, and drop the brackets of an IPv6 address. Raises ValueError."""
    host, _, port = value.rpartition(':')
    return host.strip('[]'), int(port)
