"""Rules and warnings for a Service. Source: pkg/apis/core/validation/validation.go, pkg/api/service/warnings.go."""

from collections.abc import Callable

from kapi.kinds import formats
from kapi.kinds.field import IMMUTABLE, Field, repeated, unique
from kapi.kinds.rules import (
    check_balancer_addresses,
    check_cidr,
    check_ip,
    check_labels,
    check_named_ports,
    check_one_per_family,
    warn_cidr,
    warn_ip,
)
from kcore.features import ungated
from kcore.ip import family_of
from kcore.meta import names
from kcore.meta.objects import Obj

HEADLESS = 'None'
TRAFFIC_POLICIES = ('Cluster', 'Local')
_AFFINITY_TIMEOUT_S_MAX = 86400
_TOPOLOGY_HINTS = 'service.kubernetes.io/topology-aware-hints'
_TOPOLOGY_MODE = 'service.kubernetes.io/topology-mode'
_SOURCE_RANGES = 'service.beta.kubernetes.io/load-balancer-source-ranges'
_SET_ONCE = 'may not change once set'


def has_cluster_ip(spec: Obj) -> bool:
    return spec.get('type') != 'ExternalName'


def has_node_ports(spec: Obj) -> bool:
    return spec.get('type') in {'LoadBalancer', 'NodePort'}


def is_balancer(spec: Obj) -> bool:
    return spec.get('type') == 'LoadBalancer'


def is_external(spec: Obj) -> bool:
    return has_node_ports(spec) or (spec.get('type') == 'ClusterIP' and bool(spec.get('externalIPs')))


def has_health_check(spec: Obj) -> bool:
    return is_balancer(spec) and spec.get('externalTrafficPolicy') == 'Local'


def check_service(obj: Field) -> None:
    spec = obj['spec']
    notes = obj['metadata']['annotations']
    if len({note.value for note in notes.present(_TOPOLOGY_HINTS, _TOPOLOGY_MODE)}) > 1:
        notes.entry(_TOPOLOGY_MODE).invalid(f'must match annotations[{_TOPOLOGY_HINTS}] when both are specified')
    spec['type'].choice('ClusterIP', 'ExternalName', 'LoadBalancer', 'NodePort')
    check_labels(spec['selector'])
    if has_cluster_ip(spec.value):
        if spec.get('clusterIP') != HEADLESS:
            spec['ports'].require()
        elif has_node_ports(spec.value):
            spec['clusterIP'].named('clusterIPs[0]').invalid(
                f"may not be set to 'None' for {spec.get('type')} services"
            )
    else:
        for field in (*spec.filled('clusterIPs', 'ipFamilies'), *spec.present('ipFamilyPolicy')):
            field.forbidden('may not be set for ExternalName services')
        spec['externalName'].holding(spec['externalName'].text.removesuffix('.')).name()
    stored = set(spec['externalIPs'].old or ())
    for address in spec['externalIPs']:
        check_ip(address, formats.external_ip, stored)
    _ports(spec)
    _balancer(spec, notes.entry(_SOURCE_RANGES))
    _traffic(spec)


def check_cluster_ips(obj: Field) -> None:
    """Validate the cluster IPs. The allocator checks these rules before all others."""
    spec = obj['spec']
    if not has_cluster_ip(spec.value):
        return
    addresses = spec['clusterIPs']
    families = spec['ipFamilies']
    spec['ipFamilyPolicy'].one_of('PreferDualStack', 'RequireDualStack', 'SingleStack')
    unique(families)
    for family in families:
        family.one_of('IPv4', 'IPv6')
    if not addresses:
        return
    if not spec['clusterIP']:
        addresses.invalid('must be empty when `clusterIP` is not specified')
    elif addresses.value[0] != spec.get('clusterIP'):
        addresses.invalid('first value must match `clusterIP`')
    headless = addresses.value[0] == HEADLESS
    if headless and len(addresses) > 1:
        addresses.invalid("'None' must be the first and only value")
    for address in list(addresses)[headless:]:
        check_ip(address)
    if len(addresses) > 2:
        addresses.invalid('may only hold up to 2 values')
    if any(map(formats.ip, addresses.value)):
        return
    check_one_per_family(addresses, addresses.value)
    for address, family in zip(addresses, families, strict=False):
        if family.value in {'IPv4', 'IPv6'} and family_of(address.text).name != family.value:
            address.invalid(f'expected an {family.value} value as indicated by `ipFamilies[{family.key}]`')


def _ports(spec: Field) -> None:
    ports = spec['ports']
    check_named_ports(ports)
    unique(ports, 'name')
    for port in ports:
        port['targetPort'].port()
        if port['nodePort'] and spec.get('type') == 'ClusterIP':
            port['nodePort'].forbidden("may not be used when `type` is 'ClusterIP'")
    for port in repeated(ports, 'port', 'protocol'):
        port.duplicate()
    for port in repeated([port for port in ports if port['nodePort']], 'nodePort', 'protocol'):
        port['nodePort'].duplicate()


def _balancer(spec: Field, note: Field) -> None:
    ranges = spec['loadBalancerSourceRanges'].named('LoadBalancerSourceRanges')
    if not is_balancer(spec.value):
        for field in (ranges or note, spec['allocateLoadBalancerNodePorts'], spec['loadBalancerClass']):
            field.forbid("may only be used when `type` is 'LoadBalancer'")
    else:
        spec['loadBalancerClass'].if_set(names.label_key)
    annotated = note.text.split(',') if note.text.strip() else ()
    stored = {cidr.strip() for cidr in spec['loadBalancerSourceRanges'].old or ()}
    for cidr in list(ranges) or map(note.holding, annotated):
        check_cidr(cidr.holding(cidr.text.strip()), stored)


def _traffic(spec: Field) -> None:
    spec['sessionAffinity'].choice('ClientIP', 'None')
    timeout = spec['sessionAffinityConfig']['clientIP']['timeoutSeconds']
    timeout.between(1, _AFFINITY_TIMEOUT_S_MAX, f'must be greater than 0 and less than {_AFFINITY_TIMEOUT_S_MAX}')
    spec['internalTrafficPolicy'].one_of(*TRAFFIC_POLICIES)
    same = ('PreferSameZone', 'PreferSameNode') if spec.gates.is_enabled('PreferSameTrafficDistribution') else ()
    spec['trafficDistribution'].one_of('PreferClose', *same)
    policy = spec['externalTrafficPolicy']
    port = spec['healthCheckNodePort']
    if is_external(spec.value):
        policy.choice(*TRAFFIC_POLICIES)
    elif policy:
        policy.invalid('may only be set for externally-accessible services')
    if port and not has_health_check(spec.value):
        port.invalid("may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'")


def check_service_update(spec: Field) -> None:
    def stays(test: Callable[[Obj], bool]) -> bool:
        return test(spec.old) and test(spec.value)

    if stays(has_cluster_ip):
        _check_kept(spec['clusterIPs'])
        if stays(lambda s: s.get('clusterIP') != HEADLESS):
            _check_kept_families(spec)
    if stays(is_balancer) and spec['loadBalancerClass'].changed:
        spec['loadBalancerClass'].invalid(_SET_ONCE)
    if stays(has_health_check) and spec['healthCheckNodePort'].changed:
        spec['healthCheckNodePort'].forbidden(IMMUTABLE)


def _check_kept(addresses: Field) -> None:
    """An update may add or release the second cluster IP, but change none."""
    for address, before in zip(addresses, addresses.old or (), strict=False):
        if address.value != before:
            address.holding(addresses.value).invalid(_SET_ONCE)


def _check_kept_families(spec: Field) -> None:
    """An update may change no IP family, whether it names the family or only its address."""
    addresses = spec.get('clusterIPs') or []
    named = spec.get('ipFamilies') or []
    families = named + [family_of(address).name for address in addresses[len(named) :]]
    stored = spec['ipFamilies'].old or ()
    if any(family != before for family, before in zip(families, stored, strict=False)):
        shown = families if len(families) == len(stored) else addresses  # as upstream
        spec['ipFamilies'].named('ipFamilies[0]').holding(shown).invalid(_SET_ONCE)


def check_service_status(status: Field) -> None:
    entries = status['loadBalancer']['ingress']
    if entries and not is_balancer(status.parent.get('spec')):
        entries.forbidden("may only be used when `spec.type` is 'LoadBalancer'")
        return
    check_balancer_addresses(status)
    for ingress in entries:
        if ingress['ip']:
            ingress['ipMode'].one_of('Proxy', 'VIP')
        else:
            ingress['ipMode'].forbid('may not be specified when `ip` is not set')


def warn_service(obj: Field) -> None:
    spec = obj['spec']
    if _TOPOLOGY_HINTS in obj['metadata']['annotations']:
        obj.warn(f'annotation {_TOPOLOGY_HINTS} is deprecated, please use {_TOPOLOGY_MODE} instead')
    for address in (*spec.each('clusterIPs', 'externalIPs'), spec['loadBalancerIP']):
        warn_ip(address)
    for cidr in spec['loadBalancerSourceRanges']:
        warn_cidr(cidr)
    ignored, when = ('externalName', 'is not') if has_cluster_ip(spec.value) else ('externalIPs', 'is')
    if spec[ignored]:
        obj.warn(f'spec.{ignored} is ignored when spec.type {when} "ExternalName"')
    if spec.get('trafficDistribution') == 'PreferClose' and obj.gates.is_enabled(ungated.PREFER_CLOSE_WARNING):
        spec['trafficDistribution'].warn('"PreferClose" is deprecated; use "PreferSameZone"')
    if spec.get('type') == 'ClusterIP' and spec.get('clusterIP') == HEADLESS:
        _warn_headless(spec)
    elif spec['externalIPs'] and has_cluster_ip(spec.value) and obj.gates.is_enabled(ungated.EXTERNAL_IPS_WARNING):
        obj.warn('spec.externalIPs is deprecated and may no longer be implemented in some clusters')


def _warn_headless(spec: Field) -> None:
    if spec.gates.is_enabled(ungated.HEADLESS_SERVICE_WARNINGS):
        affinity = ['SessionAffinity'] if spec.get('sessionAffinity') != 'None' else []
        for key in (*(field.key for field in spec.filled('loadBalancerIP', 'externalIPs')), *affinity):
            spec.parent.warn(f'spec.{key} is ignored for headless services')
