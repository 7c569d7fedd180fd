"""DenyServiceExternalIPs: a Service may keep or lose its `externalIPs`, but gets no new one.

Source: plugin/pkg/admission/network/denyserviceexternalips/admission.go.
"""

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.errors import Forbidden
from kcore.meta.objects import spec_of


class DenyServiceExternalIPs(Plugin):
    name = 'DenyServiceExternalIPs'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'services')})
    subresources = frozenset({''})

    async def validate(self, a: Attributes) -> None:
        new, old = (set(spec_of(service or {}).get('externalIPs') or ()) for service in (a.obj, a.old))
        if new - old:
            raise Forbidden.on(a.kind.resource, a.name, 'Use of external IPs is denied by admission control')
