"""Compares the port of a probe or a Service with the sockets on which the pod listens."""

from typing import NamedTuple

from kapi.why.findings import listed
from kapi.why.inquiry import Sockets
from kcore.contracts.peers import named_ports
from kcore.ip import IPV6, family_of
from kcore.meta.objects import Obj, status_of


class Mismatch(NamedTuple):
    cause: str
    """The cause of the mismatch, as a clause that begins in lower case."""
    advice: str


def number_of(pod: Obj, port: int | str, protocol: str = 'TCP') -> int | None:
    """The number of a pod's port, given by number or name; None if the pod has no port of this name."""
    if isinstance(port, int):
        return port
    return next((number for *named, number in named_ports(pod) if named == [port, protocol]), None)


def mismatch(pod: Obj, sockets: Sockets | None, port: int | None, field: str) -> Mismatch | None:
    """Why connections to the pod's address are refused. field: the setting that names the port."""
    if sockets is None or port is None:
        return None
    own = status_of(pod).get('podIP')
    wildcard = family_of(own or '').wildcard
    reachable = {number for address, number in sockets if address in {own, wildcard, IPV6.wildcard}}
    if port in reachable:
        return None
    local = sorted({address for address, number in sockets if number == port})
    if local:
        advice = f"Make the program listen on {wildcard}. Probes and other pods connect to the pod's address."
        return Mismatch(f'the program listens on {listed(local)} only', advice)
    others = listed(map(str, sorted(reachable or {number for _, number in sockets})))
    if others:
        advice = f'Set {field} to the port of the program. If it opens port {port} later, give it more time.'
        return Mismatch(f'the pod listens on port {others}, but not on {port}', advice)
    advice = f'Make the program serve port {port}. If it is still starting, give it more time.'
    return Mismatch('the pod listens on no TCP port', advice)
