"""IPAddress: a cluster IP and the Service that has it. Derived from the Services."""

from __future__ import annotations

from datetime import datetime

from kapi.registry.kind import Col, Kind
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


def _parent(obj: Obj, _now: datetime) -> str:
    return '{resource}/{namespace}/{name}'.format_map(obj['spec']['parentRef'])


KIND = Kind(
    resource=Resource('networking.k8s.io', 'v1', 'ipaddresses', 'IPAddress', namespaced=False),
    short=('ip',),
    verbs=('get', 'list'),
    columns=(Col('ParentRef', _parent, description='The object that has the address.'),),
)
