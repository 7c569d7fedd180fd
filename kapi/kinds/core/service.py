"""Service: one stable address for a set of pods."""

from collections.abc import Iterator
from datetime import datetime

from kapi.kinds.base import PlainStrategy, check_names, ensure_spec, fill_empty, put_defaults
from kapi.kinds.core.service_rules import (
    TRAFFIC_POLICIES,
    check_cluster_ips,
    check_service,
    check_service_status,
    check_service_update,
    has_cluster_ip,
    has_health_check,
    has_node_ports,
    is_balancer,
    is_external,
    warn_service,
)
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE, balancer_addresses, labels_at, text
from kapi.kinds.rules import balancer_warnings, service_name
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import Invalid
from kcore.features import ungated
from kcore.meta import gvk
from kcore.meta.objects import Obj, get_path, spec_of

AFFINITY_TIMEOUT_S = 10800
_USED_WHEN = (
    (has_cluster_ip, ('clusterIP', 'clusterIPs')),
    (has_cluster_ip, ('ipFamilies',)),
    (has_cluster_ip, ('ipFamilyPolicy',)),
    (has_health_check, ('healthCheckNodePort',)),
    (is_balancer, ('allocateLoadBalancerNodePorts',)),
    (is_balancer, ('loadBalancerClass',)),
    (is_external, ('externalTrafficPolicy',)),
)


class ServiceStrategy(PlainStrategy):
    """The write strategy of Services.

    `kapi.registry.addresses` allocates addresses and node ports. Source: pkg/registry/core/service.
    """

    rechecks_name_until = ungated.UPDATES_TAKE_ANY_GENERATE_NAME
    returns_deleted_object = True
    create_on_update = True
    create_through_status = True

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        fill_empty(spec, sessionAffinity='None', type='ClusterIP')
        if spec['sessionAffinity'] == 'None':
            spec.pop('sessionAffinityConfig', None)
        elif spec['sessionAffinity'] == 'ClientIP':
            client = spec.setdefault('sessionAffinityConfig', {}).setdefault('clientIP', {})
            put_defaults(client, timeoutSeconds=AFFINITY_TIMEOUT_S)
        for port in spec.get('ports') or ():
            fill_empty(port, protocol='TCP', targetPort=port.get('port', 0))
        if is_external(spec):
            fill_empty(spec, externalTrafficPolicy='Cluster')
        if has_cluster_ip(spec):
            put_defaults(spec, internalTrafficPolicy='Cluster')
        if is_balancer(spec):
            put_defaults(spec, allocateLoadBalancerNodePorts=True)
            for ingress in get_path(obj, 'status.loadBalancer.ingress') or ():
                if ingress.get('ip'):
                    put_defaults(ingress, ipMode='VIP')

    def prepare(self, new: Obj, old: Obj | None) -> None:
        spec = ensure_spec(new)
        before = spec_of(old or {})
        _keep_allocated(spec, before)
        address = spec.get('clusterIP')
        if not spec.get('clusterIPs') or (
            address != before.get('clusterIP') and spec['clusterIPs'] == before.get('clusterIPs')
        ):
            spec.pop('clusterIPs', None)  # the client knows only the older field
            if address:
                spec['clusterIPs'] = [address]
        _drop_unused(spec, before)
        if old is None or not is_balancer(spec):
            new.setdefault('status', {})['loadBalancer'] = {}

    def validate(self, new: Obj, old: Obj | None) -> Iterator[Invalid]:
        return iter(self.validate_for_hooks(new, old) or super().validate(new, old))

    def validate_for_hooks(self, new: Obj, old: Obj | None) -> list[Invalid]:
        return self.found(new, old, check_cluster_ips)

    def check_name(self, obj: Field) -> None:
        check_names(obj['metadata'], service_name(self.gates))

    def check(self, obj: Field) -> None:
        check_service(obj)

    def check_update(self, obj: Field) -> None:
        check_service_update(obj['spec'])

    def check_status(self, status: Field) -> None:
        check_service_status(status)

    def status_warnings(self, new: Obj, old: Obj) -> list[str]:
        return balancer_warnings(new, self.gates)

    def warn(self, obj: Field) -> None:
        warn_service(obj)


def _keep_allocated(spec: Obj, before: Obj) -> None:
    """Keep the allocated addresses and ports that an update leaves out, as a PUT of the original manifest does."""
    kept = ['clusterIP', 'clusterIPs'] if has_cluster_ip(spec) else []
    if has_health_check(spec):
        kept.append('healthCheckNodePort')
    fill_empty(spec, **{key: before[key] for key in kept if key in before})
    if has_node_ports(spec) and spec.get('allocateLoadBalancerNodePorts') is not False:
        by_name = {port.get('name') or '': port.get('nodePort') for port in before.get('ports') or ()}
        unclaimed = _node_ports(before) - _node_ports(spec)
        for port in spec.get('ports') or ():
            number = by_name.get(port.get('name') or '')
            if number in unclaimed:
                fill_empty(port, nodePort=number)


def _node_ports(spec: Obj) -> set[int]:
    return {port['nodePort'] for port in spec.get('ports') or () if port.get('nodePort')}


def _drop_unused(spec: Obj, before: Obj) -> None:
    """Drop the fields that only the Service's previous type used, unless the client has changed them too."""
    for used, keys in _USED_WHEN:
        if used(before) and not used(spec) and all(spec.get(key) == before.get(key) for key in keys):
            for key in keys:
                spec.pop(key, None)
    if has_node_ports(before) and not has_node_ports(spec) and _node_ports(spec) <= _node_ports(before):
        for port in spec.get('ports') or ():
            port.pop('nodePort', None)
    if not has_cluster_ip(spec) and spec.get('internalTrafficPolicy') in TRAFFIC_POLICIES:  # validation refuses others
        del spec['internalTrafficPolicy']


def _cluster_ip(service: Obj, _now: datetime) -> str:
    spec = spec_of(service)
    ips = spec.get('clusterIPs') or ()
    return (ips[0] if ips else spec.get('clusterIP')) or NONE


def _external_ip(service: Obj, _now: datetime) -> str:
    spec = spec_of(service)
    kind = spec.get('type')
    if kind == 'ExternalName':
        return spec.get('externalName') or NONE
    ips = list(spec.get('externalIPs') or ())
    if kind == 'LoadBalancer':
        return ','.join(balancer_addresses(service) + ips) or '<pending>'
    return ','.join(ips) or NONE


def _ports_text(service: Obj, _now: datetime) -> str:
    return ','.join(_port_text(p) for p in spec_of(service).get('ports') or ()) or NONE


def _port_text(port: Obj) -> str:
    node_port = f':{port["nodePort"]}' if port.get('nodePort') else ''
    return f'{port.get("port")}{node_port}/{port.get("protocol")}'


KIND = Kind(
    resource=gvk.SERVICES,
    strategy=ServiceStrategy(),
    short=('svc',),
    categories=('all',),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn('Type', text('spec.type'), description='How the service is exposed.'),
        PrinterColumn('Cluster-IP', _cluster_ip, description='Its address inside the cluster.'),
        PrinterColumn('External-IP', _external_ip, description='Its addresses outside the cluster.'),
        PrinterColumn('Port(s)', _ports_text, description='Ports it listens on.'),
        AGE,
        PrinterColumn('Selector', labels_at('spec.selector'), priority=1, description='Labels of the pods behind it.'),
    ),
    selectable={'spec.clusterIP': 'spec.clusterIP', 'spec.type': 'spec.type'},
)
