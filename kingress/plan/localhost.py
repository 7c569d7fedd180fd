"""Serves the Ingresses on ports of localhost too, where a browser reaches every host by a name in `.localhost`."""

from collections.abc import Callable, Mapping
from dataclasses import replace

from kcore.contracts.ingress import LOCALHOST_DOMAIN
from kingress.plan.model import RoutingPlan
from kingress.routing.messages import GatewayOrigin
from kingress.routing.table import PortSite

_SUFFIX = LOCALHOST_DOMAIN.encode()


def serve(plan: RoutingPlan, plain: PortSite, secure: PortSite, served_at: Callable[[int], int]) -> None:
    """Add the sites of HTTP and HTTPS at the plan's two ports of localhost, if it has them. Their redirects stay there.

    served_at: maps 80 and 443 to the numbers at which the ingress's own address serves them.
    """
    if plan.localhost_port:
        here = {served_at(80): plan.localhost_port, served_at(443): plan.localhost_port + 1}
        origin = GatewayOrigin(served=lambda port: here.get(port, port), domain=_SUFFIX)
        for port, site in enumerate((plain, secure), plan.localhost_port):
            plan.sites['TCP']['127.0.0.1', port] = replace(
                site,
                listeners={name: _with_aliases(hosts) for name, hosts in site.listeners.items()},
                certificates=site.certificates and _with_aliases(site.certificates),
                streams=_with_aliases(site.streams),
                verifiers=_with_aliases(site.verifiers),
                origin=origin,
                _cache={},
            )


def _with_aliases[T](by_host: Mapping[bytes, T]) -> dict[bytes, T]:
    return {host + _SUFFIX: value for host, value in by_host.items() if host} | dict(by_host)
