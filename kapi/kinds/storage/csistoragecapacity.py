"""CSIStorageCapacity: how much storage a driver has left in a part of the topology."""

from kapi.kinds.base import PlainStrategy
from kapi.kinds.field import Field
from kapi.kinds.podspec.warnings import DEPRECATED_NODE_LABELS, warn_node_terms
from kapi.kinds.resources import check_amount
from kapi.kinds.rules import check_selector
from kapi.registry.kind import Kind
from kcore.meta import names
from kcore.meta.gvk import Resource


class CSIStorageCapacityStrategy(PlainStrategy):
    unconditional_update = False

    def check(self, obj: Field) -> None:
        check_selector(obj['nodeTopology'])
        obj['storageClassName'].matches(names.dns_subdomain)
        check_amount(obj['capacity'])

    def check_update(self, obj: Field) -> None:
        obj.immutable('nodeTopology', 'storageClassName')

    def warn(self, obj: Field) -> None:
        warn_node_terms([obj['nodeTopology']])
        labels = obj['nodeTopology']['matchLabels']
        for key in filter(DEPRECATED_NODE_LABELS.__contains__, labels.value or ()):
            labels[key].warn(DEPRECATED_NODE_LABELS[key])


KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'csistoragecapacities', 'CSIStorageCapacity'),
    strategy=CSIStorageCapacityStrategy(),
)
