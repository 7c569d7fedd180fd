"""Autoscalers. Their metrics come from `metrics.py`, where a metric's name is its value."""

from typing import Any

from kcore.meta.objects import Obj
from tests.twin.scenarios.deployments import WEB, deploy
from tests.twin.scenarios.play import Play, scenario

HPA = 'HorizontalPodAutoscaler/web'


def external(name: str) -> Obj:
    target = {'type': 'AverageValue', 'averageValue': '10'}
    return {'type': 'External', 'external': {'metric': {'name': name}, 'target': target}}


async def autoscale(p: Play, *metrics: Obj, target: str = HPA, kind: str = 'Deployment', **more: Any) -> None:
    spec = {'minReplicas': 2, 'maxReplicas': 4, 'metrics': metrics or [external('missing')], **more}
    await p.create(target, {'scaleTargetRef': {'apiVersion': 'apps/v1', 'kind': kind, 'name': 'web'}, **spec})


async def rests(p: Play, replicas: int, reason: str = 'ReadyForNewScale') -> None:
    """Wait until the autoscaler has seen the new size and gives this reason."""
    await p.status(HPA, currentReplicas=replicas, desiredReplicas=replicas)
    await p.condition(HPA, 'AbleToScale', reason=reason)


@scenario(slow=True)
async def autoscaler_raises_to_its_minimum(p: Play) -> None:
    await deploy(p, 1)
    await autoscale(p)
    await p.condition(HPA, 'ScalingActive', 'False')


@scenario(slow=True)
async def autoscaler_lowers_to_its_maximum(p: Play) -> None:
    await deploy(p, 5)
    await autoscale(p)
    await p.condition(HPA, 'ScalingActive', 'False')


@scenario(slow=True)
async def autoscaler_leaves_zero_replicas_alone(p: Play) -> None:
    await deploy(p, 0)
    await autoscale(p)
    await p.condition(HPA, 'ScalingActive', 'False')


@scenario(slow=True)
async def autoscalers_miss_their_targets(p: Play) -> None:
    await autoscale(p)
    await autoscale(p, target=f'{HPA}-thing', kind='Thing')
    for target in (HPA, f'{HPA}-thing'):
        await p.condition(target, 'AbleToScale', 'False')


@scenario(slow=True)
async def autoscalers_select_the_same_pods(p: Play) -> None:
    await deploy(p, 2)
    await autoscale(p)
    await p.condition(HPA, 'ScalingActive', 'False')
    await autoscale(p, target=f'{HPA}-rival')
    for target in (HPA, f'{HPA}-rival'):
        await p.condition(target, 'ScalingActive', 'False', 'AmbiguousSelector')


@scenario(slow=True)
async def metric_scales_up_to_the_maximum(p: Play) -> None:
    await deploy(p, 2)
    await autoscale(p, external('25'), external('90'))
    await rests(p, 4)


@scenario(slow=True)
async def metric_of_pods_scales_down(p: Play) -> None:
    await deploy(p, 4)
    each = {'metric': {'name': '1500m'}, 'target': {'type': 'AverageValue', 'averageValue': '10'}}
    await autoscale(p, {'type': 'Pods', 'pods': each}, behavior={'scaleDown': {'stabilizationWindowSeconds': 0}})
    await rests(p, 2)


@scenario(slow=True)
async def metric_of_an_object_is_stabilized(p: Play) -> None:
    await deploy(p, 4)
    about = {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'name': 'web'}
    source = {'describedObject': about, 'metric': {'name': '5'}, 'target': {'type': 'Value', 'value': '10'}}
    await autoscale(p, {'type': 'Object', 'object': source})
    await rests(p, 4, 'ScaleDownStabilized')


@scenario(slow=True)
async def metric_scales_up_by_policy_beside_a_missing_one(p: Play) -> None:
    await deploy(p, 2)
    policy = {'type': 'Pods', 'value': 1, 'periodSeconds': 600}
    await autoscale(p, external('missing'), external('90'), behavior={'scaleUp': {'policies': [policy]}})
    await rests(p, 3)
    await p.status(WEB, availableReplicas=3)
