"""Endpoints at localhost. Upstream refuses all loopback addresses, but here our pods and nodes have the others."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from kapi.leniency import Leniency, LenientCase
from kcore.meta.objects import Obj

_PREFIX = '127.0.'


def localhost_warnings(new: Obj, old: Obj | None, addresses_of: Callable[[Obj], Iterable[str]]) -> Iterator[str]:
    """A warning if a write adds such an address."""
    local = {address for address in addresses_of(new) if address.startswith(_PREFIX) or address == '::1'}
    if local and not local.issubset(addresses_of(old or {})):
        yield Leniency(LenientCase.LOCALHOST_ENDPOINT)
