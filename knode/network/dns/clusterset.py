"""The zone clusterset.local, from the derived Services and imported EndpointSlices that a hub writes.

Source: KEP-1645, section DNS. An endpoint's name is HOSTNAME.MEMBER.SERVICE.NAMESPACE.svc.clusterset.local.
"""

from collections.abc import Iterable

from kclient.store import Store
from kcore.contracts.clusterset import CLUSTERSET_DOMAIN, SERVICE_LABEL, SOURCE_LABEL
from kcore.meta.objects import Obj, labels_of, namespace_of
from knode.network.dns.zone import UNKNOWN, Answer, Zone, ZoneSources
from knode.network.proxy.imported import current

INDEX = 'import'


def _import_of(obj: Obj) -> Iterable[str]:
    name = labels_of(obj).get(SERVICE_LABEL)
    return (f'{namespace_of(obj)}/{name}',) if name else ()


def _renamed(service: Obj) -> Obj:
    return service | {'metadata': service['metadata'] | {'name': labels_of(service)[SERVICE_LABEL]}}


def _qualified(piece: Obj) -> Obj:
    def hostname(endpoint: Obj) -> str:
        own = endpoint.get('hostname') or endpoint['addresses'][0].replace('.', '-')
        return f'{own}.{labels_of(piece).get(SOURCE_LABEL)}'

    return piece | {'endpoints': [e | {'hostname': hostname(e)} for e in piece.get('endpoints') or ()]}


class ClusterSetZone(Zone):
    version = '1.0.0'

    def __init__(self, services: Store, slices: Store, local: ZoneSources, server: str) -> None:
        """local: the sources of the cluster's own zone."""
        services.add_indexer(INDEX, _import_of)
        slices.add_indexer(INDEX, _import_of)
        sources = ZoneSources(
            service=lambda key: next(map(_renamed, services.by_index(INDEX, key)), None),
            service_at=lambda ip: (),
            slices=lambda key: map(_qualified, current(slices.by_index(INDEX, key), local.slices)),
            slices_at=lambda ip: (),
            namespace=local.namespace,
            revision=local.revision,
        )
        super().__init__(sources, CLUSTERSET_DOMAIN, server)

    def _answer(self, name: str, labels: list[str], kind: str) -> Answer:
        match labels:
            case [*_, 'pod']:
                return UNKNOWN
            case [hostname, member, service, namespace, 'svc'] if not hostname.startswith('_'):
                labels = [f'{hostname}.{member}', service, namespace, 'svc']
        return super()._answer(name, labels, kind)
