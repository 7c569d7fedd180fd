"""CSINode: the storage drivers on a node."""

from kapi.kinds.base import PlainStrategy
from kapi.kinds.compare import without_fields
from kapi.kinds.core.storage_sources import check_driver_name
from kapi.kinds.field import IMMUTABLE, Field, unique
from kapi.kinds.printing import AGE, count_of
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta import names
from kcore.meta.gvk import Resource


class CSINodeStrategy(PlainStrategy):
    unconditional_update = False
    returns_deleted_object = True

    def check(self, obj: Field) -> None:
        unique(driver['name'] for driver in obj['spec']['drivers'])
        for driver in obj['spec']['drivers']:
            check_driver_name(driver['name'])
            driver['nodeID'].require()
            if len(driver['nodeID'].text.encode()) > 256:
                driver['nodeID'].invalid('must be 256 characters or less')
            driver['allocatable'].not_negative('count')
            keys = [driver.holding(key) for key in driver.get('topologyKeys') or ()]
            unique(keys)
            for key in keys:
                key.require()
                key.matches(names.label_key)

    def check_update(self, obj: Field) -> None:
        drivers = obj['spec']['drivers']
        before = {driver.get('name'): driver for driver in drivers.old or ()}
        free = ('allocatable',) if self.gates.is_enabled('MutableCSINodeAllocatableCount') else ()
        for driver in drivers:
            if without_fields(before.get(driver.get('name'), driver.value), *free) != without_fields(
                driver.value, *free
            ):
                drivers.holding(driver.value).invalid(IMMUTABLE)


KIND = Kind(
    resource=Resource('storage.k8s.io', 'v1', 'csinodes', 'CSINode', namespaced=False),
    strategy=CSINodeStrategy(),
    columns=(PrinterColumn('Drivers', count_of('spec.drivers'), 'integer', description='Number of drivers.'), AGE),
)
