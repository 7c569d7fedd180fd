"""LocalhostEndpoints: no client may add an endpoint at localhost to Endpoints or an EndpointSlice.

Upstream's validation refuses all loopback addresses. Here pods and nodes may have those outside 127.0.0.0/16, and
without Linux the nodes have 127.0.0.1. The API server publishes its own address, and controllers copy what is stored.
"""

from collections.abc import Iterator

from kapi.admission.chain import Attributes, Operation, Plugin
from kapi.authn.user import API_SERVER_USER
from kapi.errors import InvalidObject
from kapi.registry.broken import invalid
from kapi.storage.cache import Cache
from kcore.ip import ip_range, parse_ip, unmapped
from kcore.meta.addresses import internal_ips
from kcore.meta.objects import Obj

_LOCALHOST = (ip_range('127.0.0.0/16'), ip_range('::1/128'))
_PUBLISHERS = frozenset({API_SERVER_USER.name, 'system:kube-controller-manager'})


class LocalhostEndpoints(Plugin):
    name = 'LocalhostEndpoints'
    operations: frozenset[Operation] = frozenset({'CREATE', 'UPDATE'})
    resources = frozenset({('', 'endpoints'), ('discovery.k8s.io', 'endpointslices')})
    subresources = frozenset({''})

    def __init__(self, cache: Cache) -> None:
        self._cache = cache

    async def validate(self, a: Attributes) -> None:
        if a.user.name in _PUBLISHERS:
            return
        stored = {address for _, address in _addresses(a.old or {})}
        added = [(field, text) for field, text in _addresses(a.obj or {}) if text not in stored and _is_localhost(text)]
        if not added:
            return
        await self._cache.fresh()
        nodes = self._cache.resource('/registry/nodes/').entries.values()
        of_nodes = {address for entry in nodes for address in internal_ips(entry.glance())}
        why = 'may not be in the loopback range (127.0.0.0/8, ::1/128)'
        broken = [invalid(field, address, why) for field, address in added if address not in of_nodes]
        if broken:
            raise InvalidObject(a.kind.resource.kind, a.kind.resource.group, a.name, broken)


def _is_localhost(text: str) -> bool:
    address = parse_ip(text)
    return address is not None and any(unmapped(address) in network for network in _LOCALHOST)


def _addresses(obj: Obj) -> Iterator[tuple[str, str]]:
    """The field and the text of each IP address in an object of either kind."""
    for i, subset in enumerate(obj.get('subsets') or ()):
        for key in ('addresses', 'notReadyAddresses'):
            for j, address in enumerate(subset.get(key) or ()):
                yield f'subsets[{i}].{key}[{j}].ip', address.get('ip', '')
    for i, endpoint in enumerate(obj.get('endpoints') or () if obj.get('addressType') != 'FQDN' else ()):
        for j, address in enumerate(endpoint.get('addresses') or ()):
            yield f'endpoints[{i}].addresses[{j}]', address
