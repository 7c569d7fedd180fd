"""A pool of IPv4 addresses, written as in MetalLB: addresses, ranges and CIDRs. Pure."""

import re
from collections.abc import Iterator

from kcore.ip import IPV4

_LOWEST = IPV4.address('1.0.0.0')
_HIGHEST = IPV4.address('223.255.255.255')


class Pool:
    def __init__(self, text: str, *, is_own: bool = False) -> None:
        """Parse the pool's text. Raises ValueError.

        is_own:  the addresses are the cluster's own, which in a simulated cluster are no unicast ones.
        """
        parts = re.sub(r'\s?-\s?', '-', text).replace(',', ' ').split()
        self._ranges = [_range(part, is_own) for part in parts]
        self._text = ', '.join(parts)

    def __str__(self) -> str:
        return self._text

    def __iter__(self) -> Iterator[str]:
        return (str(IPV4.address(n)) for numbers in self._ranges for n in numbers)

    def __contains__(self, address: str) -> bool:
        try:
            number = int(IPV4.address(address))
        except ValueError:
            return False
        return any(number in numbers for numbers in self._ranges)


def _range(text: str, is_own: bool) -> range:
    try:
        if '-' in text:
            first, last = map(IPV4.address, text.split('-'))
        else:
            network = IPV4.range(text)
            first, last = (network[1], network[-2]) if network.num_addresses > 2 else (network[0], network[-1])
    except ValueError:
        raise ValueError(f'"{text}" is not an IPv4 address, a range FIRST-LAST or a CIDR') from None
    highest = last if is_own else _HIGHEST
    if not int(_LOWEST) <= int(first) <= int(last) <= int(highest):
        raise ValueError(f'"{text}" must be unicast addresses in ascending order')
    return range(int(first), int(last) + 1)
