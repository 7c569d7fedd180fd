"""The endpoints of Service ports. They are kept outside the routing table, so a rollout rebuilds nothing."""

from collections.abc import Sequence

from kclient.informer import Informer
from kcore.meta.objects import Obj
from kingress.routing.table import Address
from knode.network.proxy.plan import usable_addresses
from knode.network.proxy.proxier import SERVICE_INDEX, service_of


class Endpoints:
    """A cache of the usable endpoints of each Service port."""

    def __init__(self, slices: Informer) -> None:
        self._slices = slices.store
        self._known: dict[str, dict[str, Sequence[Address]]] = {}
        slices.store.add_indexer(SERVICE_INDEX, service_of)
        slices.on_change(self._forget)

    def lookup(self, service: str, port: str) -> Sequence[Address]:
        try:
            return self._known[service][port]
        except KeyError:
            found = usable_addresses(port, self._slices.by_index(SERVICE_INDEX, service))
            return self._known.setdefault(service, {}).setdefault(port, found)

    def _forget(self, old: Obj | None, new: Obj | None) -> None:
        for piece in filter(None, (old, new)):
            for service in service_of(piece):
                self._known.pop(service, None)
