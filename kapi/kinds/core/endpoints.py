"""Endpoints: the addresses behind a Service, in the older form."""

from datetime import datetime

from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, NONE
from kapi.kinds.rules import check_ip, check_named_ports, warn_ip
from kapi.registry.kind import Kind, PrinterColumn
from kcore.ip import join_address
from kcore.meta import gvk, names
from kcore.meta.objects import Obj

SHOWN_MAX = 3


class EndpointsStrategy(PlainStrategy):
    create_on_update = True

    def default(self, obj: Obj) -> None:
        for subset in obj.get('subsets') or ():
            for port in subset.get('ports') or ():
                if not port.get('protocol'):
                    port['protocol'] = 'TCP'

    def check(self, obj: Field) -> None:
        for subset in obj['subsets']:
            addresses = subset.each('addresses', 'notReadyAddresses')
            if not addresses:
                subset.required('must specify `addresses` or `notReadyAddresses`')
            for address in addresses:
                check_ip(address['ip'], formats.endpoint_ip)
                address['hostname'].optional(names.dns_label)
                address['nodeName'].if_set()
            check_named_ports(subset['ports'])

    def warn(self, obj: Field) -> None:
        for subset in obj['subsets']:
            for address in subset.each('addresses', 'notReadyAddresses'):
                warn_ip(address['ip'])


def _endpoints(obj: Obj, _now: datetime) -> str:
    found: list[str] = []
    total = 0
    for subset in obj.get('subsets') or ():
        addresses = subset.get('addresses') or ()
        ports = subset.get('ports') or ()
        if not ports:
            found += [str(a.get('ip')) for a in addresses]
            total += len(addresses)
        for port in ports:
            found += [join_address(str(a.get('ip')), port.get('port')) for a in addresses]
            total += len(addresses)
    more = f' + {total - SHOWN_MAX} more...' if total > SHOWN_MAX else ''
    return ','.join(found[:SHOWN_MAX]) + more if obj.get('subsets') else NONE


KIND = Kind(
    resource=gvk.ENDPOINTS,
    strategy=EndpointsStrategy(),
    short=('ep',),
    deprecation='v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice',
    columns=(PrinterColumn('Endpoints', _endpoints, description='Addresses and ports that are ready.'), AGE),
)
