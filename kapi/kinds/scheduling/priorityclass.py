"""PriorityClass: a name for how important a pod is."""

from kapi.kinds.base import PlainStrategy, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.printing import AGE, flag, number, text
from kapi.registry.kind import Kind, PrinterColumn
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj

HIGHEST_USER_PRIORITY = 1_000_000_000
SYSTEM_PREFIX = 'system-'
SYSTEM_CLASSES = {'system-node-critical': 2_000_001_000, 'system-cluster-critical': 2_000_000_000}
_RESERVED = "priority class names with 'system-' prefix are reserved for system use only"


class PriorityClassStrategy(PlainStrategy):
    rechecks_name = False

    def deletion_refusal(self, obj: Obj) -> str:
        is_system = obj['metadata']['name'] in SYSTEM_CLASSES
        return 'this is a system priority class and cannot be deleted' if is_system else ''

    def default(self, obj: Obj) -> None:
        put_defaults(obj, preemptionPolicy='PreemptLowerPriority', value=0)

    def prepare(self, new: Obj, old: Obj | None) -> None:
        new['metadata']['generation'] = 1  # upstream sets it and never raises it

    def check_create(self, obj: Field) -> None:
        name = obj['metadata']['name']
        value = obj['value']
        if name.text.startswith(SYSTEM_PREFIX):
            if SYSTEM_CLASSES.get(name.text) != value.number or obj['globalDefault']:
                name.forbidden(_RESERVED)
        elif value.number > HIGHEST_USER_PRIORITY:
            value.forbidden(f'maximum allowed value of a user defined priority is {HIGHEST_USER_PRIORITY}')
        obj['preemptionPolicy'].choice('PreemptLowerPriority', 'Never')

    def check_update(self, obj: Field) -> None:
        obj.immutable('preemptionPolicy')
        if obj['value'].changed:
            obj['value'].forbidden('may not be changed in an update.')


KIND = Kind(
    resource=Resource('scheduling.k8s.io', 'v1', 'priorityclasses', 'PriorityClass', namespaced=False),
    strategy=PriorityClassStrategy(),
    short=('pc',),
    columns=(
        PrinterColumn('Value', number('value'), 'integer', description='The priority.'),
        PrinterColumn(
            'Global-Default', flag('globalDefault'), 'boolean', description='Whether it is used when none is named.'
        ),
        AGE,
        PrinterColumn('PreemptionPolicy', text('preemptionPolicy'), description='Whether it may push others out.'),
    ),
)
