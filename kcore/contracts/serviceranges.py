"""What the API server and the controller manager agree on about ServiceCIDRs."""

from kcore.contracts.private import RESERVED_IPV6
from kcore.ip import IPV4, IPRange, ip_range, ip_ranges
from kcore.meta.objects import Obj, name_of, spec_of

OWN_RANGE = 'kubernetes'
"""The name of the ServiceCIDR that shows the API server's `--service-cidr`."""
_RESERVED = tuple(
    map(IPV4.range, ('0.0.0.0/8', '127.0.0.0/16', '127.64.0.0/11', '127.128.0.0/9', '169.254.0.0/16', '224.0.0.0/3'))
)
"""Addresses with another meaning. Those in 127.0.0.0/8 are localhost, pods, nodes and load balancers."""


def networks_of(service_cidr: Obj) -> list[IPRange]:
    return [ip_range(text, strict=False) for text in spec_of(service_cidr).get('cidrs') or ()]


def why_unusable(service_cidr: Obj, pods: str = '') -> str:
    """Why no Service may get an address of a ServiceCIDR that a user has added; empty if one may."""
    for network in networks_of(service_cidr) if name_of(service_cidr) != OWN_RANGE else ():
        for other in (*_RESERVED, *RESERVED_IPV6, *(ip_ranges(pods) if pods else ())):
            if network.version == other.version and network.overlaps(other):
                return f'{network} overlaps {other}, whose addresses are not for Services'
    return ''
