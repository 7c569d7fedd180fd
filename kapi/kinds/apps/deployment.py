"""Deployment: rolling updates and rollbacks between pod templates."""

from datetime import datetime

from kapi.kinds.base import ensure_spec, put_defaults
from kapi.kinds.field import Field
from kapi.kinds.podspec.defaults import default_template
from kapi.kinds.printing import AGE, CONTAINERS, IMAGES, SELECTOR, number
from kapi.kinds.rules import check_int_or_percent
from kapi.kinds.workloads import WorkloadStrategy, check_replica_set_spec
from kapi.registry.kind import Kind, PrinterColumn, ScaleSubresource, StatusSubresource
from kcore.meta import gvk
from kcore.meta.objects import Obj, get_path

HISTORY_LIMIT = 10
PROGRESS_DEADLINE_S = 600
SURGE = '25%'


class DeploymentStrategy(WorkloadStrategy):
    rechecks_name = False
    status_keeps = ('labels',)
    generation_metadata = ('annotations',)
    parts_of_replicas = ('updatedReplicas', 'readyReplicas', 'availableReplicas')

    def default(self, obj: Obj) -> None:
        spec = ensure_spec(obj)
        put_defaults(
            spec,
            replicas=1,
            revisionHistoryLimit=HISTORY_LIMIT,
            progressDeadlineSeconds=PROGRESS_DEADLINE_S,
        )
        strategy = spec.setdefault('strategy', {})
        if not strategy.get('type'):
            strategy['type'] = 'RollingUpdate'
        if strategy['type'] == 'RollingUpdate':
            put_defaults(strategy.setdefault('rollingUpdate', {}), maxUnavailable=SURGE, maxSurge=SURGE)
        default_template(spec.setdefault('template', {}), self.gates)

    def check(self, obj: Field) -> None:
        spec = obj['spec']
        check_replica_set_spec(spec)
        spec.not_negative('revisionHistoryLimit', 'progressDeadlineSeconds')
        spec['progressDeadlineSeconds'].at_least(
            spec['minReadySeconds'].number + 1, 'must be greater than minReadySeconds'
        )
        kind = spec['strategy']['type']
        rolling = spec['strategy']['rollingUpdate']
        if kind.value == 'Recreate':
            rolling.forbid("may not be specified when strategy `type` is 'Recreate'")
        elif kind.value == 'RollingUpdate':
            unavailable = rolling['maxUnavailable']
            if check_int_or_percent(unavailable) == check_int_or_percent(rolling['maxSurge'], capped=False) == 0:
                unavailable.invalid('may not be 0 when `maxSurge` is 0')
        else:
            kind.parent.unsupported('Recreate', 'RollingUpdate')


def _ready(obj: Obj, _now: datetime) -> str:
    return f'{get_path(obj, "status.readyReplicas") or 0}/{get_path(obj, "spec.replicas") or 0}'


KIND = Kind(
    resource=gvk.DEPLOYMENTS,
    strategy=DeploymentStrategy(),
    short=('deploy',),
    categories=('all',),
    subresources=(ScaleSubresource('spec.replicas', 'status.replicas', 'spec.selector'), StatusSubresource()),
    columns=(
        PrinterColumn('Ready', _ready, description='Pods that are ready, of all that are wanted.'),
        PrinterColumn(
            'Up-to-date', number('status.updatedReplicas'), 'string', description='Pods of the newest template.'
        ),
        PrinterColumn(
            'Available', number('status.availableReplicas'), 'string', description='Pods ready for long enough.'
        ),
        AGE,
        CONTAINERS,
        IMAGES,
        SELECTOR,
    ),
)
