"""Reads and writes struct sockaddr_in and sockaddr_in6. An IPv4-mapped address is read as its IPv4 address."""

import sys
from functools import lru_cache

from kcore.ip import IPV4, IPV6, Family, family_of
from knode.node.linux.loopback import Endpoint

BYTES_MAX = 28
_CACHED = 32
"""How many conversions are remembered. A busy client dials the same few servers."""
_MAPPED = bytes(10) + b'\xff\xff'
_AS_IPV4 = {'::1': '127.0.0.1', '::': '0.0.0.0'}  # noqa: S104
_FAMILIES = {family.domain.to_bytes(2, sys.byteorder): family for family in (IPV4, IPV6)}


def family_in(data: bytes) -> Family | None:
    """The family of a socket address; None if it is no IP address, or is cut short."""
    family = _FAMILIES.get(data[:2])
    return family if len(data) >= (16 if family is IPV4 else 24) else None


def unpacked_for(family: Family, address: bytes) -> str:
    """The address that a socket of this family has in these bytes."""
    if family is IPV4 or address.startswith(_MAPPED):
        return IPV4.unpack(address[-4:])
    return IPV6.unpack(address)


def packed_for(family: Family, host: str) -> bytes:
    """The bytes of an address for a socket of this family. An IPv4 socket sees `::1` as `127.0.0.1`."""
    if family is IPV4:
        return IPV4.pack(_AS_IPV4.get(host, host))
    return IPV6.pack(host) if family_of(host) is IPV6 else _MAPPED + IPV4.pack(host)


@lru_cache(_CACHED)
def decode(family: Family, data: bytes) -> Endpoint:
    return unpacked_for(family, data[4:8] if family is IPV4 else data[8:24]), int.from_bytes(data[2:4])


@lru_cache(_CACHED)
def encode(family: Family, endpoint: Endpoint) -> bytes:
    """The socket address for a socket of this family."""
    host, port = endpoint
    head = family.domain.to_bytes(2, sys.byteorder) + port.to_bytes(2)
    if family is IPV4:
        return head + packed_for(family, host) + bytes(8)
    return head + bytes(4) + packed_for(family, host) + bytes(4)
