"""IPv6 addresses that stand for IPv4 addresses of the machines.

API servers, name servers and load balancers listen on IPv4, so a cluster needs no IPv6 outside its own namespaces.
Where an object must name one of them in IPv6, it has the IPv4 address after a prefix, and the node agents translate.
The prefix is reserved for local translators (RFC 8215).
"""

from kcore.ip import IPV4, IPV6, Family, within

PREFIX = '64:ff9b:1::'
RANGE = IPV6.range(f'{PREFIX}/96')


def in_family(family: Family, address: str) -> str:
    """An address of a machine as the pods of a family reach it."""
    return str(RANGE[int(IPV4.address(address))]) if family is IPV6 and IPV4.is_address(address) else address


def is_translated(address: str) -> bool:
    return address.startswith(PREFIX) and within(address, (RANGE,))


def to_ipv4_if_nat64(address: str) -> str:
    """The IPv4 address that an address stands for. Any other text is returned as it is."""
    return IPV4.unpack(IPV6.pack(address)[-IPV4.size :]) if is_translated(address) else address
