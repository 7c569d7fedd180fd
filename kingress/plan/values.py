"""Parsers for the values of annotations. They raise ValueError."""

import re
from collections.abc import Callable

from kcore.ip import ip_range, within
from kingress.plan.model import WIRES
from kingress.routing.table import BackendProtocol


def matching(pattern: str, text: str, what: str) -> re.Match[str]:
    found = re.fullmatch(pattern, text.lower(), re.ASCII)
    if found is None:
        raise ValueError(f'{text[:50]!r} is not {what}')
    return found


def flag(text: str) -> bool:
    return bool(matching('(true|t|1)|false|f|0', text, 'true or false')[1])


def switch(text: str) -> bool:
    """A flag that is also off if it is empty, `off`, `no` or `none`."""
    return text.lower() not in {'', 'off', 'no', 'none'} and flag(text)


def count(text: str) -> int:
    return int(matching(r'\d{1,9}', text, 'a whole number without a unit')[0])


def seconds(text: str) -> int:
    return int(matching(r'(\d{1,9})s?', text, 'a number of seconds')[1])


def size(text: str) -> int:
    number, unit = matching(r'(\d{1,15})([kmg]?)', text, 'a size such as 512k or 8m').groups()
    return int(number) << 10 * ('', 'k', 'm', 'g').index(unit)


def redirect_code(text: str) -> int:
    return int(matching('30[12378]', text, 'the status of a redirect')[0])


def wire(text: str) -> BackendProtocol:
    return WIRES[matching('https?|grpcs?', text, 'HTTP, HTTPS, GRPC or GRPCS')[0]]


def host(text: str) -> str:
    return matching(r'[a-z0-9-]{1,63}(\.[a-z0-9-]{1,63})*', text, 'a host name')[0]


def words(text: str) -> list[str]:
    return text.replace(',', ' ').split()


def sources(text: str, *, allowed: bool) -> Callable[[str], bool]:
    """A test whether a client's address may pass, from a list of allowed or of denied ranges."""
    networks = [ip_range(one, strict=False) for one in words(text)]
    return lambda client: within(client, networks) == allowed
