"""ServiceCIDR: the range of cluster IPs. Derived from the server's configuration."""

from __future__ import annotations

from kapi.kinds.printing import AGE
from kapi.registry.kind import Col, Kind
from kcore.meta.gvk import Resource

KIND = Kind(
    resource=Resource('networking.k8s.io', 'v1', 'servicecidrs', 'ServiceCIDR', namespaced=False),
    verbs=('get', 'list'),
    columns=(Col('CIDRs', lambda obj, _now: ','.join(obj['spec']['cidrs']), description='Ranges of cluster IPs.'), AGE),
)
