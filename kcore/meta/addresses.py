"""The addresses of Services, pods and nodes. Each list has one for each IP family, the primary one first."""

from kcore.ip import IPV4, IPV6, Family, canonical_address, family_of, of_family
from kcore.meta.objects import Obj, spec_of, status_of


def cluster_ips(service: Obj) -> list[str]:
    """The cluster IPs of a Service; none if it is headless or an ExternalName."""
    spec = spec_of(service)
    listed = spec.get('clusterIPs') or [spec.get('clusterIP')]
    return [canonical_address(address) for address in listed if address and address != 'None']


def service_families(service: Obj) -> list[Family]:
    spec = spec_of(service)
    named = [IPV6 if name == IPV6.name else IPV4 for name in spec.get('ipFamilies') or ()]
    return named or [family_of(spec.get('clusterIP') or '')]


def pod_ips(pod: Obj) -> list[str]:
    status = status_of(pod)
    if not status.get('podIP'):
        return []
    return [status['podIP'], *(entry['ip'] for entry in (status.get('podIPs') or ())[1:])]


def pod_ip(pod: Obj, family: Family) -> str:
    """A pod's address of one family; empty if it has none."""
    primary: str = status_of(pod).get('podIP') or ''
    return primary if family_of(primary) is family else of_family(family, pod_ips(pod))


def pod_cidrs(node: Obj) -> list[str]:
    spec = spec_of(node)
    return spec.get('podCIDRs') or ([spec['podCIDR']] if spec.get('podCIDR') else [])


def internal_ips(node: Obj) -> list[str]:
    listed = status_of(node).get('addresses') or ()
    return [entry['address'] for entry in listed if entry.get('type') == 'InternalIP' and entry.get('address')]
