"""Rules shared by the kinds that keep pods of one template running. Source: pkg/apis/apps/validation/validation.go."""

from collections.abc import Mapping

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.podspec.spec import check_template
from kapi.kinds.podspec.warnings import warn_name, warn_pod
from kapi.kinds.rules import check_selector
from kcore.meta.selectors import SelectorError, from_label_selector

MISMATCH = '`selector` does not match template `labels`'


class WorkloadStrategy(BuiltinStrategy):
    parts_of_replicas: tuple[str, ...] = ('fullyLabeledReplicas', 'readyReplicas', 'availableReplicas')
    """The status counters that may not exceed `status.replicas`."""
    ready_name = 'readyReplicas'

    def check_update(self, obj: Field) -> None:
        obj['spec'].immutable('selector')

    def check_status(self, status: Field) -> None:
        check_counts(status)
        for key in self.parts_of_replicas:
            count = status.get(key) or 0
            if count > (status.get('replicas') or 0):
                status[key].holding(count).invalid('cannot be greater than status.replicas')
        available = status.get('availableReplicas') or 0
        if available > (status.get('readyReplicas') or 0):
            status['availableReplicas'].holding(available).invalid(f'cannot be greater than {self.ready_name}')
        collisions = status['collisionCount']
        if collisions.old is not None and (not collisions.given or collisions.value < collisions.old):
            collisions.holding(collisions.number).invalid('cannot be decremented')

    def warn(self, obj: Field) -> None:
        warn_name(obj)
        if obj['spec'].changed or any(obj['metadata'][key].changed for key in self.generation_metadata):
            warn_pod(obj['spec']['template'])


def check_counts(status: Field) -> None:
    """Require that no number at the top of a status is negative."""
    status.not_negative(*(key for key, value in (status.value or {}).items() if isinstance(value, int)))


def check_replica_set_spec(spec: Field) -> None:
    """Validate the spec fields that Deployments and ReplicaSets share. An invalid selector skips the template."""
    spec.not_negative('replicas', 'minReadySeconds')
    if check_workload_selector(spec, 'deployment'):
        check_template(spec['template'])
        check_keeps_running(spec['template']['spec'], 'ReplicaSet')
    else:
        spec['selector'].invalid('invalid label selector')


def check_workload_selector(spec: Field, kind: str) -> bool:
    """Validate the selector, and return whether it is well-formed. An absent one is, and selects nothing."""
    selector = spec['selector']
    labels = spec['template']['metadata']['labels']
    if not selector.given and kind != 'daemonset':
        selector.required()
    elif selector.given and not selector and kind != 'job':
        selector.invalid(f'empty selector is invalid for {kind}')
    before = spec.reported
    check_selector(selector)
    if spec.reported > before:
        return False
    if not selector.given or misses(selector, labels.value or {}):
        labels.invalid(MISMATCH)
    return True


def check_keeps_running(pod: Field, kind: str) -> None:
    pod['restartPolicy'].one_of('Always')
    pod['activeDeadlineSeconds'].forbid(f'activeDeadlineSeconds in {kind} is not Supported')


def misses(selector: Field, labels: Mapping[str, str]) -> bool:
    """Whether a valid selector fails to match the labels. `check_selector` reports an invalid one."""
    try:
        return selector.given and not from_label_selector(selector.value).matches(labels)
    except SelectorError:
        return False
