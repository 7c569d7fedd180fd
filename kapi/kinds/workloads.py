"""What kinds share that keep pods of one template running. Source: pkg/apis/apps/validation/validation.go."""

from __future__ import annotations

from collections.abc import Mapping

from kapi.kinds.base import BuiltinStrategy
from kapi.kinds.field import Field
from kapi.kinds.podspec.warnings import warn_name, warn_pod
from kapi.kinds.rules import check_selector
from kcore.meta.selectors import SelectorError, from_label_selector


class WorkloadStrategy(BuiltinStrategy):
    def check_update(self, obj: Field) -> None:
        obj['spec'].immutable('selector')

    def check_status(self, status: Field) -> None:
        check_counts(status)
        for count in status.present(
            'updatedReplicas', 'currentReplicas', 'readyReplicas', 'availableReplicas', 'fullyLabeledReplicas'
        ):
            count.at_most(status['replicas'].number, 'cannot be greater than status.replicas')
        status['availableReplicas'].at_most(status['readyReplicas'].number, 'cannot be greater than readyReplicas')
        if (collisions := status['collisionCount']).number < collisions.stored.number:
            collisions.invalid('cannot be decremented')

    def warn(self, obj: Field) -> None:
        warn_name(obj)
        if obj['spec'].changed:
            warn_pod(obj['spec']['template'])


def check_counts(status: Field) -> None:
    """No number at the top of a status is negative."""
    status.not_negative(*(key for key, value in (status.value or {}).items() if isinstance(value, int)))


def check_workload(spec: Field, kind: str) -> None:
    """The counts, the selector, and the parts of the template that would let pods end."""
    spec.not_negative('replicas', 'minReadySeconds')
    selector, pod = spec['selector'], spec['template']['spec']
    if selector.given and not selector:
        selector.invalid(f'empty selector is invalid for {"deployment" if kind == "ReplicaSet" else kind.lower()}')
    check_selects_template(spec)
    pod['restartPolicy'].one_of('Always')
    pod['activeDeadlineSeconds'].forbid(f'activeDeadlineSeconds in {kind} is not Supported')


def check_selects_template(spec: Field) -> None:
    selector, labels = spec['selector'], spec['template']['metadata']['labels']
    if not selector.given:
        selector.required()
    check_selector(selector)
    if misses(selector, labels.value or {}):
        labels.invalid('`selector` does not match template `labels`')


def misses(selector: Field, labels: Mapping[str, str]) -> bool:
    """Whether a valid selector does not match. `check_selector` reports an invalid one."""
    try:
        return selector.given and not from_label_selector(selector.value).matches(labels)
    except SelectorError:
        return False
