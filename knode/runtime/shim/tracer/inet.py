"""The IP sockets of a traced pod, which are those of the machine."""

from __future__ import annotations

from knode.runtime.shim.tracer.threads import Handler


class Inet:
    def __init__(self, network: object) -> None:
        self.calls: dict[str, Handler] = {}


def rules(network: object) -> list[bytes]:
    return []
