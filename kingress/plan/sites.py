"""Joins the listeners of one port of a Gateway into a site.

A name belongs to its most specific listener alone. An unusable listener keeps its name, so that no wider one gets its
requests.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace

from kingress.plan.listeners import Listener
from kingress.plan.model import RoutingPlan
from kingress.routing.certificates import Pair
from kingress.routing.messages import Filter
from kingress.routing.table import Backend, HostRules, PortSite, StreamRoute, host_patterns, most_specific


async def site_of(plan: RoutingPlan, listeners: Sequence[Listener], identity: Pair | None) -> PortSite:
    """The site of listeners of which at least one is usable. identity: the Gateway's client certificate."""
    usable = [one for one in listeners if one.usable]
    if usable[0].family in {'TCP', 'UDP'}:
        return PortSite(stream=_streams(usable[0], identity)[b''])
    owners = {one.host: one for one in (*listeners, *usable)}
    site = PortSite({host: await _table(plan, one, identity) if one.usable else {} for host, one in owners.items()})
    if usable[0].family != 'TLS':
        return site
    site.certificates = {}
    streams: dict[bytes, StreamRoute | None] = dict.fromkeys(owners)
    for listener in owners.values():
        await plan.pause()
        if listener.usable:
            _mark_overlaps(listener, owners)
            contexts = listener.certificates.items()
            site.certificates |= {name: one for name, one in contexts if most_specific(owners, name) is listener}
        if listener.protocol == 'TLS':
            routed = _streams(listener, identity).items()
            streams |= {name: one for name, one in routed if most_specific(owners, name) is listener}
        if listener.client_check:
            site.verifiers = {b'': listener.client_check.verifier}
    if any(streams.values()):
        site.streams = {b'': StreamRoute(), **streams}
    return site


def _mark_overlaps(listener: Listener, owners: dict[bytes, Listener]) -> None:
    for name in host_patterns(listener.host):
        wider = owners.get(name, listener)
        if wider is not listener and wider.protocol == listener.protocol == 'HTTPS':
            wider.overlaps = listener.overlaps = True


def _adapted(backend: Backend, identity: Pair | None, check: Filter | None = None) -> Backend:
    """A route's backend with what its Gateway adds: a client certificate of its own, and a check of the client's."""
    wire = backend.wire._replace(identity=identity) if backend.wire.tls else backend.wire
    return replace(backend, wire=wire, filters=(check, *backend.filters) if check else backend.filters)


async def _table(plan: RoutingPlan, listener: Listener, identity: Pair | None) -> dict[bytes, HostRules]:
    hosts: dict[bytes, HostRules] = defaultdict(HostRules)
    for host, entry in sorted(listener.entries, key=lambda one: one[1].rank, reverse=True):
        await plan.pause()
        rule = entry.rule
        if identity or listener.client_check:
            backends = tuple(_adapted(one, identity, listener.client_check) for one in rule.backends)
            mirrors = tuple((_adapted(one, identity), share) for one, share in rule.mirrors)
            rule = replace(rule, backends=backends, mirrors=mirrors)
        hosts[host].add(entry.kind, entry.path, rule)
    return dict(hosts)


def _streams(listener: Listener, identity: Pair | None) -> dict[bytes, StreamRoute]:
    """A listener's destinations by name. The route with the more specific name wins, then the older one."""
    found: dict[bytes, StreamRoute] = {}
    for host, _, stream in sorted(listener.streams, key=lambda one: one[1], reverse=True) if listener.usable else ():
        found.setdefault(host, stream)
    if identity and listener.terminates:
        for host, stream in found.items():
            found[host] = replace(stream, backends=tuple(_adapted(one, identity) for one in stream.backends))
    return {listener.host: StreamRoute()} | found
