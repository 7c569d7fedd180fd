"""The types of the settings that are network addresses."""

from typing import Annotated

from kcore.ip import ip_address, ip_range
from kcore.validation import CheckedBy


def is_address(value: str) -> bool:
    host, _, port = value.rpartition(':')
    # The length is checked first, because `int` raises ValueError for thousands of digits.
    return bool(host) and port.isdecimal() and len(port) <= 5 and int(port) <= 65535


def check_address(value: str) -> str:
    if not is_address(value):
        raise ValueError('must be HOST:PORT, for example 127.0.0.1:6443')
    return value


Address = Annotated[str, CheckedBy(check_address)]
"""`HOST:PORT`; port 0 picks a free one where the process listens."""


def check_network(value: str) -> str:
    return str(ip_range(value))


Networks = tuple[Annotated[str, CheckedBy(check_network)], ...]
"""IP networks in CIDR notation."""


def check_ip(value: str) -> str:
    try:
        return str(ip_address(value)) if value else ''
    except ValueError:
        raise ValueError(f'must be an IP address, not {value!r}') from None


IpAddress = Annotated[str, CheckedBy(check_ip)]
"""An IP address, or nothing."""
