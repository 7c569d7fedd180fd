"""ReplicaSet: a fixed number of pods from one template."""

from kapi.kinds.base import ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.printing import AGE, CONTAINERS, IMAGES, SELECTOR, number
from kapi.kinds.workloads import WorkloadStrategy, check_replica_set_spec
from kapi.registry.kind import Kind, PrinterColumn, ScaleSubresource, StatusSubresource
from kcore.features import ungated
from kcore.meta import gvk
from kcore.meta.objects import Obj


class ReplicaSetStrategy(WorkloadStrategy):
    rechecks_name_until = ungated.UPDATES_TAKE_ANY_GENERATE_NAME

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, replicas=1)
        default_template(spec.setdefault('template', {}), self.gates)

    def check(self, obj: Field) -> None:
        check_replica_set_spec(obj['spec'])


KIND = Kind(
    resource=gvk.REPLICASETS,
    strategy=ReplicaSetStrategy(),
    short=('rs',),
    categories=('all',),
    subresources=(ScaleSubresource('spec.replicas', 'status.replicas', 'spec.selector'), StatusSubresource()),
    columns=(
        PrinterColumn('Desired', number('spec.replicas'), 'integer', description='Pods that are wanted.'),
        PrinterColumn('Current', number('status.replicas'), 'integer', description='Pods that exist.'),
        PrinterColumn('Ready', number('status.readyReplicas'), 'integer', description='Pods that are ready.'),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
)
