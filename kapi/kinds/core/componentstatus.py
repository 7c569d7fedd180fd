"""ComponentStatus: the health of the store, the scheduler and the controller manager. Derived on each request."""

from kapi.kinds.printing import Cell
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


def _health(obj: Obj) -> Obj:
    """The object's Healthy condition, which in this kind is not below `status`."""
    return next(iter(obj.get('conditions') or ()), {})


def _cell(key: str) -> Cell:
    return lambda obj, _now: _health(obj).get(key, '')


KIND = Kind(
    resource=Resource('', 'v1', 'componentstatuses', 'ComponentStatus', namespaced=False),
    short=('cs',),
    verbs=('get', 'list'),
    deprecation='v1 ComponentStatus is deprecated in v1.19+',
    columns=(
        PrinterColumn(
            'Status',
            lambda obj, _now: 'Healthy' if _health(obj).get('status') == 'True' else 'Unhealthy',
            description='Result of the check.',
        ),
        PrinterColumn('Message', _cell('message'), description='Message of the check.'),
        PrinterColumn('Error', _cell('error'), description='Why the check failed.'),
    ),
)
