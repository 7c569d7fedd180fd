"""What a Service asks of other load balancers by its annotations. Pure.

Source: the documentation of MetalLB ("Usage"), of kube-vip, and of Cilium ("LoadBalancer IP Address Management").
"""

from typing import NamedTuple

from kcore.contracts.balancer import ADDRESS_ANNOTATIONS
from kcore.meta.objects import Obj, annotations_of

_PREFIXES = (
    'metallb.io/',
    'metallb.universe.tf/',
    'kube-vip.io/',
    'lbipam.cilium.io/',
    'service.beta.kubernetes.io/',
    'networking.gke.io/load-balancer-',
    'cloud.google.com/load-balancer-',
    'load-balancer.hetzner.cloud/',
    'loadbalancer.openstack.org/',
)
_FULFILLED = ('/allow-shared-ip', '/sharing-key', '/ip-allocated-from-pool', '/load-balancer-source-ranges')
"""The suffixes of annotation keys that need no warning.

Services may always share an address, and the proxies apply the ranges.
"""


class AnnotatedAddress(NamedTuple):
    address: str
    annotation: str


def addresses(service: Obj) -> list[AnnotatedAddress]:
    """The addresses that the annotations name, each once, in the order of preference."""
    annotations = annotations_of(service)
    found: dict[str, AnnotatedAddress] = {}
    for key in ADDRESS_ANNOTATIONS:
        for address in annotations.get(key, '').replace(',', ' ').split():
            found.setdefault(address, AnnotatedAddress(address, key))
    return list(found.values())


def without_effect(service: Obj) -> list[str]:
    """The keys of the annotations that configure another load balancer, and mean nothing to this one."""
    foreign = (key for key in annotations_of(service) if key.startswith(_PREFIXES))
    return sorted(key for key in foreign if key not in ADDRESS_ANNOTATIONS and not key.endswith(_FULFILLED))
