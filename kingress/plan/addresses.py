"""The ingress and each Gateway get their address from a Service of type LoadBalancer without endpoints.

The proxy binds its addresses itself, which saves a hop. The agents' part is `knode.network.proxy.ingress`.
"""

import errno
import os
from collections.abc import Callable, Iterable
from functools import partial

from kcore.contracts.balancer import ADDRESS_ANNOTATIONS, CONDITION, entries_of, served_port
from kcore.contracts.ingress import PROXY_SERVICE_LABELS, is_managed
from kcore.contracts.nat64 import is_translated
from kcore.ip import ip_address, ip_range, join_address
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import Obj, annotations_of, controller_of, get_condition, key_of, spec_of
from kcore.meta.patch import merge_patch
from kingress.plan.model import PlannedWrite, Port, RoutingPlan
from kingress.routing.table import PortSite

RANGES = 'service.beta.kubernetes.io/load-balancer-source-ranges'


def _service_port(port: Port) -> Obj:
    name = f'udp-{port.number}' if port.protocol == 'UDP' else f'port-{port.number}'
    return {'name': name, 'port': port.number, 'protocol': port.protocol, 'targetPort': port.number}


class Frontend:
    """The LoadBalancer Service of the ingress or of a Gateway. Fields that are not set here are left to the user."""

    def __init__(self, plan: RoutingPlan, cause: Obj, metadata: Obj, ports: Iterable[Port], **spec: str | None) -> None:
        numbered = [_service_port(port) for port in sorted(ports)]
        wanted = {
            'apiVersion': 'v1',
            'kind': 'Service',
            'metadata': merge_patch(metadata, {'labels': PROXY_SERVICE_LABELS}),
            'spec': {
                'type': 'LoadBalancer',
                'allocateLoadBalancerNodePorts': False,
                'ipFamilyPolicy': 'PreferDualStack',
                'ports': numbered,
                **spec,
            },
        }
        self._plan = plan
        key = key_of(wanted)
        self._service = found = plan.get(SERVICES, key) or {}
        self.refusal = ''
        """The reason why the Service gets no address until the user acts; else empty."""
        if found and not is_managed(found):
            self._service = {}
            self.refusal = f'Service {key} exists and does not belong to this controller'
        else:
            merged = merge_patch(found, wanted)
            assigned = get_condition(found, CONDITION)
            if merged != found:
                plan.write(PlannedWrite('update' if found else 'create', SERVICES, merged, cause))
            elif assigned and assigned['status'] == 'False':
                self.refusal = assigned['message']
        plan.services.add(key)
        self.entries = plan.entries(self._service)
        if entries_of(self._service) and not self.entries:
            self.refusal = f'Service {key} needs the IP address of a server: agents run no proxy'
        self.port: Callable[[int], int] = partial(served_port, self.entries[0]) if self.entries else int
        """Maps a port to the number at which it is served. Without root, that differs for a privileged port."""

    def printed(self, port: Port) -> list[str]:
        """Where a port answers."""
        suffix = '/udp' if port.protocol == 'UDP' else ''
        return [join_address(entry['ip'], self.port(port.number)) + suffix for entry in self.entries]

    def serve(self, at: Port, site: PortSite) -> str:
        """Serve a site at this port. Returns why that is impossible, or an empty string."""
        spec = spec_of(self._service)
        port = self.port(at.number)
        if not self.entries:
            return ''
        ranges = spec.get('loadBalancerSourceRanges') or annotations_of(self._service).get(RANGES, '').split(',')
        site.sources = [ip_range(text.strip(), strict=False) for text in ranges if text.strip()]
        addresses = [(entry['ip'], port) for entry in self.entries if not is_translated(entry['ip'])]
        cluster = [(spec['clusterIP'], port)] if ip_address(spec['clusterIP']).is_loopback else []  # else agents relay
        for address in (*addresses, *cluster):
            self._plan.sites[at.protocol].setdefault(address, site)
        for address in addresses:
            error = self._plan.unbound.get((at.protocol, address))
            if error is not None and error.errno != errno.EADDRNOTAVAIL:  # that one is another machine's
                return f'cannot listen at {join_address(address[0], port)}: {os.strerror(error.errno or 0)}'
        return ''


def release_unused(plan: RoutingPlan) -> None:
    """Delete unused Services. The ingress's Service stays if the user has restricted it, to keep that restriction."""
    for service in filter(is_managed, plan.stores[SERVICES].list()):
        customised = not spec_of(service).keys().isdisjoint({'loadBalancerSourceRanges', 'loadBalancerIP'})
        customised |= not annotations_of(service).keys().isdisjoint({RANGES, *ADDRESS_ANNOTATIONS})
        if (controller_of(service) or not customised) and key_of(service) not in plan.services:
            plan.write(PlannedWrite('delete', SERVICES, service, service))
