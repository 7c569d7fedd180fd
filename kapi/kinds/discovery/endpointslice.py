"""EndpointSlice: some of the addresses behind a Service."""

from datetime import datetime

from kapi.kinds import formats
from kapi.kinds.base import BuiltinStrategy, put_defaults
from kapi.kinds.field import Field, unique
from kapi.kinds.printing import AGE, UNSET, text
from kapi.kinds.rules import PROTOCOLS, check_ip, check_tagged_immutable, warn_ip
from kapi.registry.kind import Kind, PrinterColumn
from kcore.ip import family_of, parse_ip
from kcore.meta import names
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

ENDPOINTS_MAX = 1000
"""A slice with more endpoints gets 422."""
ADDRESSES_MAX = 100
"""An endpoint with more addresses gets 422."""
SHOWN_MAX = 3
PORTS_MAX = 20_000
HINTS_MAX = 8


class EndpointSliceStrategy(BuiltinStrategy):
    generation_metadata = ('labels',)

    def default(self, obj: Obj) -> None:
        for port in obj.get('ports') or ():
            put_defaults(port, name='', protocol='TCP')

    def adapt(self, new: Obj, old: Obj | None) -> list[str]:
        if old is not None and new.get('endpoints') != old.get('endpoints'):  # also if the change is dropped next
            new['metadata']['generation'] = old['metadata'].get('generation', 0) + 1
        return super().adapt(new, old)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        for endpoint in new.get('endpoints') or ():
            endpoint.pop('deprecatedTopology', None)

    def check(self, obj: Field) -> None:
        kind = obj['addressType']
        ports = obj['ports']
        kind.choice('FQDN', 'IPv4', 'IPv6')
        obj['endpoints'].max_items(ENDPOINTS_MAX)
        for endpoint in obj['endpoints']:
            _endpoint(endpoint, kind.old or kind.text)
        ports.max_items(PORTS_MAX)
        unique(port['name'] for port in ports)
        for port in ports:
            port['name'].optional(names.dns_label)
            port['protocol'].one_of(*PROTOCOLS)
            port['appProtocol'].if_set(names.label_key)

    def check_update(self, obj: Field) -> None:
        check_tagged_immutable(obj, 'addressType')

    def warn(self, obj: Field) -> None:
        if obj.old is None and obj.get('addressType') == 'FQDN':
            obj['addressType'].at('spec.addressType').warn('FQDN endpoints are deprecated')
        for address in (address for endpoint in obj['endpoints'] for address in endpoint['addresses']):
            warn_ip(address)


def _endpoint(endpoint: Field, kind: str) -> None:
    addresses = endpoint['addresses']
    addresses.require('must contain at least 1 address')
    addresses.max_items(ADDRESSES_MAX)
    for address in addresses:
        if kind == 'FQDN':
            address.name(formats.domain)
        elif kind in {'IPv4', 'IPv6'}:
            _ip(address, kind)
    endpoint['nodeName'].if_set()
    endpoint['hostname'].if_set(names.dns_label)
    for hints in endpoint['hints'].present('forZones', 'forNodes'):
        hints.max_items(HINTS_MAX)
        unique(hint['name'] for hint in hints)
        for hint in hints:
            hint['name'].matches(names.label_value if hints.key == 'forZones' else names.dns_subdomain)


def _ip(address: Field, family: str) -> None:
    if formats.ip(address.text):
        check_ip(address)
    elif family == 'IPv6' and formats.ambiguous_ip(address.text):
        address.matches(formats.ambiguous_ip)
    elif family == 'IPv6' and str(parse_ip(address.text)) != address.text:
        address.invalid(f'must be in canonical form ("{parse_ip(address.text)}")')
    else:
        if family_of(address.text).name != family:
            address.parent.holding(address.value).invalid(f'must be an {family} address')
        address.matches(formats.endpoint_ip)


def _some(found: list[str]) -> str:
    more = f' + {len(found) - SHOWN_MAX} more...' if len(found) > SHOWN_MAX else ''
    return ','.join(found[:SHOWN_MAX]) + more or UNSET


def _ports(obj: Obj, _now: datetime) -> str:
    ports = obj.get('ports') or ()
    return _some([str(p['port']) if p.get('port') is not None else p.get('name', '*') for p in ports])


def _endpoints(obj: Obj, _now: datetime) -> str:
    return _some([str(a) for e in obj.get('endpoints') or () for a in e.get('addresses') or ()])


KIND = Kind(
    resource=Resource('discovery.k8s.io', 'v1', 'endpointslices', 'EndpointSlice'),
    strategy=EndpointSliceStrategy(),
    columns=(
        PrinterColumn('AddressType', text('addressType'), description='IPv4, IPv6 or FQDN.'),
        PrinterColumn('Ports', _ports, description='Ports of every endpoint.'),
        PrinterColumn('Endpoints', _endpoints, description='Addresses.'),
        AGE,
    ),
)
