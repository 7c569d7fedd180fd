"""The clusters whose addresses this process guards, and where a connection to one of them goes."""

import socket
import threading
from collections.abc import Sequence
from functools import lru_cache
from typing import cast

from kcore.ip import IPRange, ip_range, within
from kubeling.guard.addresses import door, programs
from kubeling.guard.addresses.door import REFUSED
from kubeling.guard.addresses.targets import Target, name_servers

_DNS_PORT = 53

_running: dict[object, tuple[Target, ...]] = {}
_ever: set[Target] = set()
"""The ranges of all clusters so far, without the way to them. They stay closed to a process that outlives its test."""
_outer: list[socket.socket] = []
"""The door to the process that knows further clusters, if there is one."""
_asking = threading.Lock()


def set_outer(way: socket.socket) -> None:
    """Let the process behind a door decide about each address that no cluster of this process has."""
    _outer[:] = [way]


def set_targets(owner: object, targets: Sequence[Target]) -> None:
    """Replace the clusters of one process, the newest last."""
    _ever.update(Target(target.ranges) for target in targets)
    _running.pop(owner, None)
    if targets:
        _running[owner] = tuple(targets)


def has_targets() -> bool:
    return bool(_running or _outer)


def has_had_targets() -> bool:
    return bool(_ever or _outer)


def target_of(host: str, port: int) -> Target | None:
    """The newest running cluster that has this address."""
    return _find([target for targets in list(_running.values()) for target in targets], host, port)


def concerns(host: str, port: int) -> bool:
    """Whether `route` may object to a destination. This is quick."""
    if _outer:
        return host not in {'127.0.0.1', '::1'}
    return programs.is_of_cluster(host) or _find(list(_ever), host, port) is not None


def route(kind: int, host: str, port: int) -> int | None:
    """The port of localhost that a connection must take in place of this destination, or REFUSED. Blocks.

    None if the destination stays as it is. kind: the type of the socket.
    """
    target = target_of(host, port) or _find(list(_ever), host, port)
    if target is None and _outer:
        with _asking:
            return cast('int | None', door.ask(_outer[0], 'route', kind, host, port))
    if target is None:
        return REFUSED if programs.is_of_cluster(host) and programs.leads_to_other(kind, host, port) else None
    if kind != socket.SOCK_STREAM or not target.agents:
        return REFUSED
    from kubeling.guard.addresses import relay  # noqa: PLC0415 — slow to import, and few tests dial a pod

    return relay.open_port(target, host, port)


def _find(targets: Sequence[Target], host: str, port: int) -> Target | None:
    found = next((target for target in reversed(targets) if within(host, _parsed(target.ranges))), None)
    return None if found and port == _DNS_PORT and host in name_servers() else found


@lru_cache
def _parsed(ranges: tuple[str, ...]) -> tuple[IPRange, ...]:
    return tuple(map(ip_range, ranges))
