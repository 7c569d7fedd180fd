"""Plans the ports of 127.0.0.1 that `kctl url` has given to Services. Pure.

Such a port leads to the present endpoints of its Service, and only programs of the machine may use it. It stays the
Service's while that has no endpoint or does not exist, so that nothing else answers there.
"""

from collections.abc import Sequence
from dataclasses import replace

from kcore.contracts.urls import URL_ADDRESS, ServiceUrl
from kcore.ip import FAMILIES
from kcore.meta.objects import Obj, key_of
from knode.network.proxy import ingress
from knode.network.proxy.endpoints import Slices, anywhere
from knode.network.proxy.model import MACHINE, Frontend, Plan, Target, namespace_in
from knode.network.proxy.plan import NodeFacts


def with_urls(
    plan: Plan, urls: Sequence[ServiceUrl], service: Obj | None, slices: Sequence[Obj], facts: NodeFacts
) -> Plan:
    """A Service's plan with the frontends of its URLs. service: None if it does not exist."""
    frontends = {Frontend('TCP', URL_ADDRESS, url.port): url for url in urls}
    if not frontends:
        return plan
    targets = dict(plan.targets)
    for frontend, url in frontends.items():
        if service and (port := url.port_of(service)):
            targets[frontend] = replace(_target(plan, service, port, slices, facts), sources=(MACHINE,))
    allocated = plan.allocated.union(frontends)
    return replace(plan, targets=targets, allocated=allocated, namespace=namespace_in(urls[0].service))


def _target(plan: Plan, service: Obj, port: Obj, slices: Sequence[Obj], facts: NodeFacts) -> Target:
    """The target of the ClusterIP, but without regard to the client's node. A headless Service has one too."""
    key = key_of(service)
    for protocol, number, target in ingress.entrances(service, facts.servers, private=bool(facts.private)):
        if (protocol, number) == ('TCP', port['port']):
            return target
    inside = plan.targets.get(facts.frontend('TCP', service['spec'].get('clusterIP', ''), port['port']))
    if inside and not inside.near:
        return inside
    offered = next(filter(None, (Slices(slices, family).of(port) for family in FAMILIES)), ())
    return replace(inside or Target(key, f'{key}:{port.get("name", "")}', ()), backends=anywhere(offered), near=False)
