"""Assigns addresses to Services. Pure; the Services' statuses are the only record.

A Service keeps its address while that is in the pool. A new one gets an unused address. If there is none, it shares an
address on which its ports are free.

A Service with the family IPv6 also gets each address in its translated form, at which pods reach it.

An address in another load balancer's annotation is only a preference. Manifests are written for other networks, so a
Service that cannot have it gets another one, and a warning.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import chain

from kcontrol.controllers.loadbalancer import annotations as annotated
from kcontrol.controllers.loadbalancer.pool import Pool
from kcore.contracts.balancer import INGRESS_ANNOTATION, PORT_SHIFT, entries_of
from kcore.contracts.ingress import is_managed
from kcore.contracts.nat64 import in_family, is_translated, to_ipv4_if_nat64
from kcore.ip import IPV6, join_address
from kcore.meta.addresses import service_families
from kcore.meta.objects import Obj, annotations_of, key_of

Port = tuple[int, str]
PORT_MAX = 65_535
LISTED_MAX = 20
"""The most addresses or annotations that a warning lists."""
PRIVILEGED_PORTS = 1024
TAKEN = (
    'another program of the machine has the port {}/{}, and would answer in its place. `kctl url` gives a way in. '
    'Or change the port, or stop that program and create the Service again'
)
WITHOUT_ROOT = (
    '. Without root the machine reaches {}. To use the ports themselves, run '
    '`sysctl -w net.ipv4.ip_unprivileged_port_start=0` and restart the cluster'
)
GIVEN_WAY = '. Another program of the machine has a port, so the machine reaches {}'


@dataclass(frozen=True, slots=True)
class Settings:
    loopback: Pool
    """The cluster's own range of loopback addresses. `spec.loadBalancerIP` may always name one of them."""
    pool: Pool
    whole: bool = False
    """Whether the pool consists of the nodes' addresses. Each Service then gets all of them."""
    lowest_port: int = 0
    """The lowest port that the node agents may bind."""
    reserved: frozenset[str] = frozenset()
    """The IP:PORT pairs on which the cluster's own components listen."""
    is_taken: Callable[[Obj, str, Port], bool] = lambda service, address, port: False
    """Whether a program of the machine would answer in a Service's place."""


@dataclass(frozen=True, slots=True)
class Assignment:
    entries: Sequence[Obj]
    """The entries of `status.loadBalancer.ingress`; if there are none, the Service stays pending."""
    message: str
    succeeded: bool = False
    ignored: Sequence[str] = ()
    """A sentence for each thing that the Service asks for and does not get."""


def assign(services: Iterable[Obj], settings: Settings) -> dict[str, Assignment]:
    """The assignment of each Service, by key.

    Of two that have or want the same port of an address, the older one wins.
    """
    ordered = sorted(services, key=lambda s: (s['metadata'].get('creationTimestamp', ''), key_of(s)))
    book = _Book(settings)
    assigned = {key_of(s): found for s in ordered if (found := book.keep(s))}
    assigned |= {key_of(s): book.allocate(s) for s in ordered if key_of(s) not in assigned and _demanded(s)}
    assigned |= {key_of(s): found for s in ordered if (found := book.assign_preferred(s))}
    assigned |= {key_of(s): book.allocate(s) for s in ordered if key_of(s) not in assigned}
    return {key_of(s): replace(assigned[key_of(s)], ignored=list(book.ignored(s))) for s in ordered}


def _demanded(service: Obj) -> str:
    return to_ipv4_if_nat64(service['spec'].get('loadBalancerIP') or '')


class _Book:
    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._owners: dict[str, dict[Port, str]] = {}
        self._reserved = next(iter(settings.loopback))
        self._unused = (a for a in settings.pool if a not in self._owners and a != self._reserved)

    def requested(self, service: Obj) -> list[str]:
        """The addresses that the Service must have; empty if any will do."""
        address = _demanded(service)
        if address:
            return [address]
        return [*self._settings.pool] if self._settings.whole else []

    def keep(self, service: Obj) -> Assignment | None:
        held = [str(entry.get('ip')) for entry in entries_of(service) if not is_translated(entry.get('ip') or '')]
        preferred = self._preferred(service)
        if held == [preferred]:
            addresses = held
        else:
            addresses = self.requested(service) or [a for a in held[:1] if a in self._settings.pool]
        if set(held).isdisjoint(addresses) or self._refusal(service, addresses):
            return None
        return self._take(service, addresses)

    def _preferred(self, service: Obj) -> str:
        """The first annotated address that this cluster has; empty if there is none, or `loadBalancerIP` is set."""
        if _demanded(service):
            return ''
        return next((one.address for one in annotated.addresses(service) if self._has(one.address)), '')

    def _has(self, address: str) -> bool:
        return address in self._settings.pool or address in self._settings.loopback

    def assign_preferred(self, service: Obj) -> Assignment | None:
        """Assign the annotated address if it is free. An address that the Service leaves is free in the next pass."""
        preferred = self._preferred(service)
        if not preferred or self._refusal(service, [preferred]):
            return None
        return self._take(service, [preferred])

    def ignored(self, service: Obj) -> Iterator[str]:
        """Yield a warning for each annotation of the Service that has no effect.

        Call it after all addresses are assigned.
        """
        preferred = self._preferred(service)
        for address, annotation in annotated.addresses(service)[:LISTED_MAX]:
            if _demanded(service):
                why = '' if address == _demanded(service) else 'loadBalancerIP takes precedence'
            elif not self._has(address):
                why = f'it is not in the pool ({self._settings.pool})'
            else:
                why = self._refusal(service, [address]) if address == preferred else 'a Service gets one address'
            if why:
                yield f'The address {address[:50]} of {annotation} is ignored: {why}'
        keys = annotated.without_effect(service)
        if keys:
            yield f'These annotations are for other load balancers, and are ignored: {", ".join(keys[:LISTED_MAX])}'
        ports = [f'{number}/SCTP' for (number, protocol), _ in self._ports(service) if protocol == 'SCTP']
        if ports:
            yield f'Only TCP and UDP are forwarded, not {", ".join(ports)}'

    def allocate(self, service: Obj) -> Assignment:
        addresses = self.requested(service)
        if addresses:
            why = self._refusal(service, addresses)
            return Assignment((), why) if why else self._take(service, addresses)
        if self._settings.whole:
            return Assignment((), 'no node is ready')
        pool = self._settings.pool
        why = "it is the ingress's"
        shared = (a for a in pool if a != self._reserved)
        is_ingress = annotations_of(service).get(INGRESS_ANNOTATION) == 'true'
        for _, served in self._ports(service):  # every address of the range has the same programs
            if pool is self._settings.loopback and self._settings.is_taken(service, self._reserved, served):
                return Assignment((), TAKEN.format(*served))
        for address in pool if is_ingress else chain(self._unused, shared):
            why = self._refusal(service, [address])
            if not why:
                return self._take(service, [address])
        return Assignment((), f'no address of {pool} is free: {why}')

    def _refusal(self, service: Obj, addresses: Iterable[str]) -> str:
        for address in addresses:
            if not self._has(address):
                return f'loadBalancerIP {address} is not in the pool ({self._settings.pool})'
            for port in chain(*self._ports(service)):
                if join_address(address, port[0]) in self._settings.reserved:
                    return f'a component of the cluster uses {join_address(address, port[0])}'
                owner = self._owners.get(address, {}).get(port)
                if owner and owner != key_of(service):
                    return f'Service {owner} uses {join_address(address, port[0])}/{port[1]}'
            for _, served in self._ports(service):
                if self._settings.is_taken(service, address, served):
                    return TAKEN.format(*served)
        return ''

    def _ports(self, service: Obj) -> Iterator[tuple[Port, Port]]:
        """Yield each port of the Service with its port on the machine. They differ if agents may not bind it."""
        ports = dict.fromkeys((p['port'], p.get('protocol') or 'TCP') for p in service['spec'].get('ports') or ())
        for port in ports:
            shifted = port[0] + PORT_SHIFT, port[1]
            moves = port[0] < self._settings.lowest_port or self._gives_way(service, port)
            yield port, shifted if moves and shifted not in ports and shifted[0] <= PORT_MAX else port

    def _gives_way(self, service: Obj, port: Port) -> bool:
        """Whether the ingress leaves a web port to a program of the machine. It must serve its other clients."""
        return (
            port[0] < PRIVILEGED_PORTS
            and is_managed(service)
            and self._settings.is_taken(service, self._reserved, port)
        )

    def _take(self, service: Obj, addresses: Sequence[str]) -> Assignment:
        ports = [*self._ports(service)]
        for address in addresses:
            self._owners.setdefault(address, {}).update(dict.fromkeys(chain(*ports), key_of(service)))
        if IPV6 in service_families(service):
            addresses = [*addresses, *(in_family(IPV6, address) for address in addresses)]
        message = f'Assigned {", ".join(addresses)}'
        more = {}
        moved = dict.fromkeys(f'port {a[0]} at {addresses[0]}:{b[0]}' for a, b in ports if a != b)
        if moved:
            more = {'ports': [{'port': number, 'protocol': protocol} for _, (number, protocol) in ports]}
            why = WITHOUT_ROOT if self._settings.lowest_port else GIVEN_WAY
            message += why.format(', '.join(moved))
        return Assignment([{'ip': address, 'ipMode': 'VIP', **more} for address in addresses], message, succeeded=True)
