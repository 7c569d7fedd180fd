"""Plans one pass of an autoscaler: its replicas, conditions and status from its metrics' proposals. Pure.

Source: pkg/controller/podautoscaler/horizontal.go (reconcileAutoscaler, computeReplicasForMetrics).
"""

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime

from kcontrol.controllers.horizontalpodautoscaler.limits import Past, Verdict, limit, stabilize
from kcontrol.controllers.horizontalpodautoscaler.replicas import Proposal
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj, condition_is, set_condition, status_of
from kcore.meta.times import format_time

NO_SELECTOR = 'SelectorRequired'
AMBIGUOUS = 'AmbiguousSelector'
AT_ZERO = 'ScaledToZero'
_TOO_FEW = 'Current number of replicas below Spec.MinReplicas'


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of reading one metric of the spec."""

    name: str
    """The metric's name in messages, such as `cpu resource utilization (percentage of request)`."""
    proposal: Proposal | None
    current: Obj | None
    """The metric's entry of `status.currentMetrics`."""
    error: str = ''
    reason: str = ''
    """The reason of the ScalingActive condition and of the event, if the metric failed."""
    context: str = ''
    """The prefix of the error in the message about the failure of the whole pass."""


@dataclass(frozen=True, slots=True)
class AutoscalerPlan:
    replicas: int
    rescale: bool
    status: Obj
    why: str = ''
    """The reason that the event of a rescale gives."""
    error: str = ''


def reads_metrics(hpa: Obj, current: int, gates: Gates) -> bool:
    """Whether the metrics decide this pass.

    A target without replicas is left alone, unless the autoscaler itself has taken it there.
    """
    spec = hpa['spec']
    if current or not gates.is_enabled('HPAScaleToZero'):
        return int(spec.get('minReplicas', 1)) <= current <= int(spec['maxReplicas'])
    without_pods = any(metric.get('type') in {'Object', 'External'} for metric in spec.get('metrics') or ())
    return condition_is(hpa, AT_ZERO) and (without_pods or spec.get('minReplicas') != 0)


def plan(
    hpa: Obj, current: int, answers: Sequence[Answer], past: Past, now: datetime, *, gates: Gates = DEFAULT
) -> AutoscalerPlan:
    """Plan one pass of an autoscaler, and add to `past`. `current` is the replicas of the target's scale."""
    spec = hpa['spec']
    low = int(spec.get('minReplicas', 1))
    high = int(spec['maxReplicas'])
    holder = _holder(hpa)
    past.begin(current, now)
    _say(
        holder,
        'AbleToScale',
        ('True', 'SucceededGetScale', "the HPA controller was able to get the target's current scale"),
        now,
    )
    if current == 0 and not reads_metrics(hpa, current, gates):
        text = 'scaling is disabled since the replica count of the target is zero'
        _say(holder, 'ScalingActive', ('False', 'ScalingDisabled', text), now)
        return _result(hpa, holder, current, 0, answers, rescale=False)
    if current > high:
        return _result(hpa, holder, current, high, answers, why='Current number of replicas above Spec.MaxReplicas')
    if 0 < current < low:
        return _result(hpa, holder, current, low, answers, why=_TOO_FEW)
    good = [a for a in answers if a.proposal is not None]
    bad = [a for a in answers if a.proposal is None]
    best = max(good, key=lambda a: a.proposal.replicas if a.proposal else 0, default=None)
    asked = best.proposal.replicas if best is not None and best.proposal is not None else 0
    shown = int(status_of(hpa).get('desiredReplicas') or 0)
    if bad and bad[0].reason in (NO_SELECTOR, AMBIGUOUS):
        fault = bad[0]
        missing = ('False', 'InvalidSelector', "the HPA target's scale is missing a selector")
        _say(
            holder, 'ScalingActive', missing if fault.reason == NO_SELECTOR else ('False', AMBIGUOUS, fault.error), now
        )
        return _result(hpa, holder, current, shown, (), rescale=False, error=fault.error)
    if not good or (bad and asked < current):
        first = bad[0] if bad else Answer('', None, None, 'no metrics', 'InvalidMetricSourceType')
        _say(
            holder,
            'ScalingActive',
            ('False', first.reason, f'the HPA was unable to compute the replica count: {first.error}'),
            now,
        )
        text = (
            f'invalid metrics ({len(bad)} invalid out of {len(answers)}), first error is: {first.context}{first.error}'
        )
        return _result(hpa, holder, current, shown, answers, rescale=False, error=text)
    assert best is not None
    found = f'the HPA was able to successfully calculate a replica count from {best.name}'
    _say(holder, 'ScalingActive', ('True', 'ValidMetricFound', found), now)
    stable, able = stabilize(past, spec.get('behavior'), current, asked, now)
    desired, limited = limit(past, spec, current, stable, now)
    _say(holder, 'AbleToScale', able, now)
    _say(holder, 'ScalingLimited', limited, now)
    if desired < low:  # minReplicas was raised while the target was at zero
        return _result(hpa, holder, current, low, answers, why=_TOO_FEW)
    why = f'{best.name} above target' if desired > current else 'All metrics below target'
    return _result(hpa, holder, current, desired, answers, why=why)


def _holder(hpa: Obj) -> Obj:
    """A stub object with a copy of the autoscaler's conditions, on which conditions can be set."""
    return {'status': {'conditions': [dict(c) for c in status_of(hpa).get('conditions') or ()]}}


def _say(holder: Obj, kind: str, verdict: Verdict, now: datetime) -> None:
    status, reason, message = verdict
    set_condition(holder, kind, status, now, reason=reason, message=message)


def _result(
    hpa: Obj,
    holder: Obj,
    current: int,
    desired: int,
    answers: Sequence[Answer],
    *,
    rescale: bool | None = None,
    why: str = '',
    error: str = '',
) -> AutoscalerPlan:
    old = status_of(hpa)
    metrics = [a.current or {'type': ''} for a in answers]
    status: Obj = {
        'currentReplicas': current,
        'desiredReplicas': desired,
        'conditions': holder['status']['conditions'],
    }
    if not current:
        del status['currentReplicas']
    if metrics:
        status['currentMetrics'] = metrics
    generation = hpa['metadata'].get('generation')
    if generation:
        status['observedGeneration'] = generation
    if old.get('lastScaleTime'):
        status['lastScaleTime'] = old['lastScaleTime']
    return AutoscalerPlan(desired, desired != current if rescale is None else rescale, status, why, error)


def during_rescale(step: AutoscalerPlan, now: datetime, gates: Gates) -> Obj:
    """The autoscaler's status with the condition that says whether it takes the target to zero."""
    holder = _holder({'status': step.status})
    if gates.is_enabled('HPAScaleToZero'):
        there = ('True', AT_ZERO, 'the HPA controller scaled the workload to zero')
        elsewhere = ('False', 'NotScaledToZero', 'the HPA controller did not scale the workload to zero')
        _say(holder, AT_ZERO, elsewhere if step.replicas else there, now)
    return {**step.status, **holder['status']}


def after_rescale(step: AutoscalerPlan, now: datetime, gates: Gates = DEFAULT) -> Obj:
    """The autoscaler's status after the scale was written."""
    holder: Obj = {'status': during_rescale(step, now, gates)}
    text = f'the HPA controller was able to update the target scale to {step.replicas}'
    _say(holder, 'AbleToScale', ('True', 'SucceededRescale', text), now)
    return {**holder['status'], 'lastScaleTime': format_time(now)}


def after_refusal(hpa: Obj, step: AutoscalerPlan, error: str, now: datetime) -> Obj:
    """The autoscaler's status after the write of the scale was refused."""
    holder: Obj = {'status': {'conditions': [dict(c) for c in step.status['conditions']]}}
    text = f'the HPA controller was unable to update the target scale: {error}'
    _say(holder, 'AbleToScale', ('False', 'FailedUpdateScale', text), now)
    return {
        **step.status,
        'desiredReplicas': int(status_of(hpa).get('desiredReplicas') or 0),
        'conditions': holder['status']['conditions'],
    }


def no_scale(hpa: Obj, error: str, now: datetime) -> Obj:
    """The status when the target cannot be read."""
    holder = _holder(hpa)
    text = f"the HPA controller was unable to get the target's current scale: {error}"
    _say(holder, 'AbleToScale', ('False', 'FailedGetScale', text), now)
    old = status_of(hpa)
    return {
        **old,
        'desiredReplicas': int(old.get('desiredReplicas') or 0),
        'conditions': holder['status']['conditions'],
    }
