"""ReplicationController: the predecessor of ReplicaSet, with a plain map as selector."""

from kapi.kinds.base import ensure_spec, fill_empty, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.podspec.spec import check_template
from kapi.kinds.podspec.warnings import warn_pod
from kapi.kinds.printing import AGE, CONTAINERS, IMAGES, labels_at, number
from kapi.kinds.workloads import MISMATCH, WorkloadStrategy, check_keeps_running
from kapi.registry.kind import Kind, PrinterColumn, ScaleSubresource, StatusSubresource
from kcore.features import ungated
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, get_path


class ReplicationControllerStrategy(WorkloadStrategy):
    default_propagation = 'Orphan'
    checks_prefix_until = ungated.RC_ANY_GENERATE_NAME

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(spec, replicas=1)
        default_template(spec.get('template'), self.gates)
        labels = get_path(spec, 'template.metadata.labels')
        if labels:
            fill_empty(spec, selector=dict(labels))
            fill_empty(obj['metadata'], labels=dict(labels))

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        spec.not_negative('replicas', 'minReadySeconds')
        spec['selector'].require()
        template = spec['template']
        if not template.given:
            template.required()
            return
        if (spec.get('selector') or {}).items() - (template['metadata'].get('labels') or {}).items():
            template['metadata']['labels'].invalid(MISMATCH)
        check_template(template)
        check_keeps_running(template['spec'], 'ReplicationController')

    def check_update(self, obj: Field) -> None:
        """Accept every update. Unlike a ReplicaSet's, the selector may change."""

    def warn(self, obj: Field) -> None:
        if obj.old is None:
            super().warn(obj)
        elif obj['spec'].changed:
            warn_pod(obj['spec']['template'].stored)  # upstream swaps the two templates


KIND = Kind(
    resource=Resource('', 'v1', 'replicationcontrollers', 'ReplicationController'),
    strategy=ReplicationControllerStrategy(),
    short=('rc',),
    categories=('all',),
    subresources=(ScaleSubresource('spec.replicas', 'status.replicas', 'spec.selector'), StatusSubresource()),
    columns=(
        PrinterColumn('Desired', number('spec.replicas'), 'integer', description='Pods that are wanted.'),
        PrinterColumn('Current', number('status.replicas'), 'integer', description='Pods that exist.'),
        PrinterColumn('Ready', number('status.readyReplicas'), 'integer', description='Pods that are ready.'),
        AGE,
        CONTAINERS,
        IMAGES,
        PrinterColumn('Selector', labels_at('spec.selector'), priority=1, description='Labels of the owned pods.'),
    ),
    selectable={'status.replicas': 'status.replicas'},
)
