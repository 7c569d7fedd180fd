"""The HorizontalPodAutoscaler controller: looks every 15 s, writes the target's scale."""

from kclient.errors import ApiError
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.horizontalpodautoscaler.limits import Past
from kcontrol.controllers.horizontalpodautoscaler.metrics import Target, answer
from kcontrol.controllers.horizontalpodautoscaler.plan import (
    AMBIGUOUS,
    NO_SELECTOR,
    Answer,
    AutoscalerPlan,
    after_refusal,
    after_rescale,
    during_rescale,
    no_scale,
    plan,
    reads_metrics,
)
from kcontrol.controllers.horizontalpodautoscaler.replicas import TOLERANCE, Tolerances
from kcontrol.figures import HPA_PASS_S, HPA_PASSES
from kcontrol.kinds import HORIZONTALPODAUTOSCALERS
from kcontrol.selecting import SelectorsByKey, objects_matching
from kcore.meta import quantity
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, key_of, namespace_of, spec_of, status_of
from kcore.meta.selectors import from_labels, parse_label_selector

SETTLE_S = 90.0
"""The time after a change within which the nodes report the changed usage."""
PERIOD_S = 15.0
DEFAULT_METRIC: Obj = {
    'type': 'Resource',
    'resource': {'name': 'cpu', 'target': {'type': 'Utilization', 'averageUtilization': 80}},
}


@controller(
    'horizontalpodautoscaler',
    primary=HORIZONTALPODAUTOSCALERS,
    watches=[Watching(PODS, no_keys)],
    workers=5,
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    hpa = c.get(HORIZONTALPODAUTOSCALERS, key)
    pasts: dict[str, Past] = c.state.setdefault('past', {})
    due: dict[str, float] = c.state.setdefault('due', {})
    if hpa is None:
        pasts.pop(key, None)
        due.pop(key, None)
        _targets(c).put(key, None)
        return None
    now = c.env.clock.monotonic()
    past = pasts.setdefault(key, Past())
    is_due = now >= due.setdefault(key, now) or past.generation != hpa['metadata'].get('generation')
    if not is_due:  # our own status write: the metrics are not newer than a moment ago
        return Result(due[key] - now)
    if now > due[key] + PERIOD_S:
        past.renew(c.now())
    past.generation = hpa['metadata'].get('generation')
    due[key] = now  # a pass that fails is tried again after the back-off
    result = await _look(c, hpa, past, now)
    due[key] = now + PERIOD_S
    return result


async def _look(c: Ctx, hpa: Obj, past: Past, now: float) -> Result:
    found = await c.discovery()
    ref = hpa['spec']['scaleTargetRef']
    version = str(ref.get('apiVersion') or 'v1')
    resource = found.find(version, str(ref['kind']))
    try:
        if resource is None:
            raise LookupError(f'no matches for kind "{ref["kind"]}" in group "{version.rpartition("/")[0]}"')
        scale = await c.client.get(resource, str(ref['name']), namespace_of(hpa), subresource='scale')
    except (ApiError, LookupError) as e:
        c.event(hpa, 'Warning', 'FailedGetScale', str(e))
        await c.patch_status(HORIZONTALPODAUTOSCALERS, hpa, no_scale(hpa, str(e), c.now()))
        _count(c, now, 'none', 'internal')
        return Result(PERIOD_S)
    target = _target(c, hpa, scale)
    metrics = hpa['spec'].get('metrics') or [DEFAULT_METRIC]
    low = hpa['spec'].get('minReplicas', 1)
    high = hpa['spec']['maxReplicas']
    answers: list[Answer] = []
    if reads_metrics(hpa, target.replicas, c.gates):
        answers = _selector_faults(c, hpa, target) or [
            await answer(c.client, metric, target, _tolerances(hpa), found) for metric in metrics
        ]
    for failed in (a for a in answers if a.error):
        c.event(hpa, 'Warning', failed.reason, failed.error)
    step = plan(hpa, target.replicas, answers, past, c.now(), gates=c.gates)
    if step.error:
        c.event(hpa, 'Warning', 'FailedComputeMetricsReplicas', step.error)
    status = step.status
    if step.rescale:
        status = await _rescale(c, hpa, resource, scale, (step, past))
    await c.patch_status(HORIZONTALPODAUTOSCALERS, hpa, status, conditional=False)
    if not step.rescale:
        action = 'none'
    elif step.replicas > target.replicas:
        action = 'scale_up'
    else:
        action = 'scale_down'
    _count(c, now, action, 'internal' if step.error else 'none')
    from_pods = all(m.get('type') in {'Resource', 'ContainerResource'} for m in metrics)
    steady = from_pods and past.is_steady(target.replicas, low, high)
    return Result(PERIOD_S, settle_s=SETTLE_S if steady else None)


def _selector_faults(c: Ctx, hpa: Obj, target: Target) -> list[Answer]:
    """The errors that prevent reading any metric.

    Either the target has no selector, or another autoscaler selects one of its pods.
    """
    if not target.selector:
        return [Answer('', None, None, 'selector is required', NO_SELECTOR)]
    _targets(c).put(key_of(hpa), parse_label_selector(target.selector))
    rivals = sorted(set(_targets(c).selecting(target.pods)))
    text = f'pods by selector {target.selector} are controlled by multiple HPAs: [{" ".join(rivals)}]'
    return [Answer('', None, None, text, AMBIGUOUS)] if len(rivals) > 1 else []


def _targets(c: Ctx) -> SelectorsByKey:
    """The selector of each autoscaler's target."""
    selectors: SelectorsByKey = c.state.setdefault('targets', SelectorsByKey())
    return selectors


def _count(c: Ctx, began: float, action: str, error: str) -> None:
    c.figures.count(HPA_PASSES, action, error)
    c.figures.observe(HPA_PASS_S, c.env.clock.monotonic() - began, action, error)


def _target(c: Ctx, hpa: Obj, scale: Obj) -> Target:
    text = _selector_of(scale)
    mine = objects_matching(c, PODS, namespace_of(hpa), parse_label_selector(text)) if text else []
    replicas = int(spec_of(scale).get('replicas') or 0)
    return Target(namespace_of(hpa), replicas, int(status_of(scale).get('replicas') or 0), text, mine, c.gates)


def _selector_of(scale: Obj) -> str:
    """The selector of a Scale. Aggregated servers may send the older Scale of `extensions`, where it is a map."""
    status = status_of(scale)
    selector = status.get('targetSelector') or status.get('selector') or ''
    return selector if isinstance(selector, str) else str(from_labels(selector))


def _tolerances(hpa: Obj) -> Tolerances:
    behavior = hpa['spec'].get('behavior') or {}
    up, down = ((behavior.get(s) or {}).get('tolerance') for s in ('scaleUp', 'scaleDown'))
    return Tolerances(*(float(quantity.parse(t)) if t is not None else TOLERANCE for t in (up, down)))


async def _rescale(c: Ctx, hpa: Obj, resource: Resource, scale: Obj, decided: tuple[AutoscalerPlan, Past]) -> Obj:
    """Write the target's scale, and return the autoscaler's new status. Raises ApiError when the write is refused."""
    step, past = decided
    before = int(spec_of(scale).get('replicas') or 0)
    text = f'New size: {step.replicas}; reason: {step.why}'
    if not step.replicas:  # first, because a target at zero without this condition would never be scaled up again
        await c.patch_status(HORIZONTALPODAUTOSCALERS, hpa, during_rescale(step, c.now(), c.gates), conditional=False)
    try:
        # Not bound to the version that was read: the target's controller writes its status all the time.
        meta = {k: v for k, v in scale['metadata'].items() if k != 'resourceVersion'}
        wanted = {**scale, 'metadata': meta, 'spec': {**spec_of(scale), 'replicas': step.replicas}}
        await c.client.update(resource, wanted, subresource='scale')
    except ApiError as e:
        c.event(hpa, 'Warning', 'FailedRescale', f'{text}; error: {e}')
        await c.patch_status(
            HORIZONTALPODAUTOSCALERS, hpa, after_refusal(hpa, step, str(e), c.now()), conditional=False
        )
        raise
    past.scaled(before, step.replicas, c.now(), hpa['spec'].get('behavior') or {})
    c.event(hpa, 'Normal', 'SuccessfulRescale', text)
    return after_rescale(step, c.now(), c.gates)
