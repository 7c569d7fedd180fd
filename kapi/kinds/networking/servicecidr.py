"""ServiceCIDR: a range of cluster IPs. The API server writes `kubernetes`, and allocates from all that are ready."""

from typing import Self

from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE
from kapi.registry.kind import Kind, PrinterColumn, StatusSubresource
from kapi.registry.strategy import RESET_FOR_STATUS
from kcore.features.gates import Gates
from kcore.ip import family_of, parse_cidr, parse_ip
from kcore.meta.gvk import SERVICECIDRS
from kcore.meta.names import Complaints
from kcore.meta.objects import spec_of


def _canonical(text: str) -> Complaints:
    network = parse_cidr(text)
    if network is None:
        return formats.cidr(text)
    if parse_ip(text.partition('/')[0]) != network.network_address:
        return ('must not have bits set beyond the prefix length',)
    return () if str(network) == text else (f'must be in canonical form ("{network}")',)


class ServiceCidrStrategy(PlainStrategy):
    rechecks_name = False
    status_keeps = RESET_FOR_STATUS

    def under(self, gates: Gates) -> Self:
        bound = super().under(gates)
        bound.separates_status = gates.is_enabled('ServiceCIDRStatusFieldWiping')
        bound.status_on_create = not bound.separates_status
        return bound

    def check_create(self, obj: Field) -> None:
        cidrs = obj['spec']['cidrs']
        if not cidrs.require('at least one CIDR required'):
            return
        if len(cidrs) > 2:
            cidrs.invalid('may only hold up to 2 values')
            return
        for cidr in cidrs:
            cidr.matches(_canonical)
        valid = [cidr.text for cidr in cidrs if not _canonical(cidr.text)]
        if len(valid) > len(set(map(family_of, valid))):
            cidrs.invalid('may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64')

    def check_update(self, obj: Field) -> None:
        """Validate an update, which may only add a range of the other IP family."""
        cidrs = obj['spec']['cidrs']
        if len(cidrs) < len(cidrs.old or ()) or len(cidrs) > 2:
            cidrs.invalid('field is immutable')
            return
        if len(cidrs) > len(cidrs.old or ()):
            self.check_create(obj)
        for cidr, before in zip(cidrs, cidrs.old or (), strict=False):
            if cidr.text != before:
                cidr.invalid('field is immutable')


KIND = Kind(
    resource=SERVICECIDRS,
    strategy=ServiceCidrStrategy(),
    subresources=(StatusSubresource(),),
    columns=(
        PrinterColumn(
            'CIDRs', lambda obj, _now: ','.join(spec_of(obj).get('cidrs') or ()), description='Ranges of cluster IPs.'
        ),
        AGE,
    ),
)
