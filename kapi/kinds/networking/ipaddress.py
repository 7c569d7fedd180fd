"""IPAddress: an address and the object that has it. The API server writes one for each cluster IP."""

from dataclasses import replace
from datetime import datetime

from kapi.kinds import formats
from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE
from kapi.kinds.rules import check_tagged_immutable
from kapi.registry.addresses import IP_ADDRESSES
from kapi.registry.kind import Kind, PrinterColumn
from kcore.ip import parse_ip
from kcore.meta import names
from kcore.meta.names import Complaints
from kcore.meta.objects import Obj, spec_of


def _canonical(text: str) -> Complaints:
    address = parse_ip(text)
    if address is None:
        return formats.ip(text)
    return () if str(address) == text else (f'must be in canonical form ("{address}")',)


class IpAddressStrategy(PlainStrategy):
    name_check = staticmethod(_canonical)

    def check(self, obj: Field) -> None:
        parent = obj['spec']['parentRef']
        if not parent.given:
            parent.required()
            return
        parent['group'].optional(names.dns_subdomain)
        parent['resource'].name(names.path_segment)
        parent['name'].name(names.path_segment)
        parent['namespace'].optional(names.path_segment)

    def check_update(self, obj: Field) -> None:
        check_tagged_immutable(obj['spec'], 'parentRef')


def _parent(obj: Obj, _now: datetime) -> str:
    parent = spec_of(obj).get('parentRef') or {}
    resource = '.'.join(filter(None, (parent.get('resource'), parent.get('group'))))
    return '/'.join(filter(None, (resource.lower(), parent.get('namespace'), parent.get('name'))))


KIND = Kind(
    resource=IP_ADDRESSES,
    strategy=IpAddressStrategy(),
    short=('ip',),
    columns=(
        PrinterColumn('ParentRef', _parent, description='The object that has the address.'),
        replace(AGE, name=''),
    ),
)
