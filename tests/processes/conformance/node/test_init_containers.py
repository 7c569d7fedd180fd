"""Upstream's conformance tests of the node: init containers."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

import pytest

from kcore.meta.objects import Obj, get_condition
from tests.support.conformance.pods import World, condition, first
from tests.support.conformance.scenarios import together

conformance = pytest.mark.conformance


def inits(*scripts: str) -> list[Obj]:
    return [{'name': f'step{n}', 'image': 'busybox', 'command': ['sh', '-c', s]} for n, s in enumerate(scripts, 1)]


def stays_uninitialized(pod: Obj) -> bool:
    """Checks one state on the pod's way. False while the node has not reported it."""
    states = [s['state'] for s in (first(pod), *pod['status'].get('initContainerStatuses', ())) if s]
    assert not states or 'waiting' in states[0]
    assert {s['waiting']['reason'] for s in states if 'waiting' in s} <= {'PodInitializing'}
    return bool(states)


def incomplete(pod: Obj) -> str:
    found = get_condition(pod, 'Initialized')
    assert (found['status'], found['reason']) == ('False', 'ContainersNotInitialized')
    return found['message']


@pytest.mark.parametrize(
    'policy',
    [
        pytest.param(
            'Always',
            marks=conformance(
                '[sig-node] InitContainer [NodeConformance] should invoke init containers on a RestartAlways pod [Conformance]'
            ),
        ),
        pytest.param(
            'Never',
            marks=conformance(
                '[sig-node] InitContainer [NodeConformance] should invoke init containers on a RestartNever pod [Conformance]'
            ),
        ),
    ],
)
@together
async def test_init_containers_run_to_their_end_first(world: World, policy: str) -> None:
    await world.create('p', 'sleep', '0.2', restartPolicy=policy, initContainers=inits('true', 'true'))
    pod = await world.until('p', lambda p: condition(p, 'Initialized') == 'True' and first(p).get('containerID'))
    codes = [s['state']['terminated']['exitCode'] for s in pod['status']['initContainerStatuses']]
    assert codes == [0, 0]
    assert all(s['ready'] for s in pod['status']['initContainerStatuses'])


@conformance(
    '[sig-node] InitContainer [NodeConformance] should not start app containers and fail the pod if init containers fail on a RestartNever pod [Conformance]'
)
@together
async def test_a_failing_init_container_fails_a_pod_that_never_restarts(world: World) -> None:
    await world.create('p', 'sleep', '1000', initContainers=inits('true', 'false'))
    pod = await world.until('p', lambda p: stays_uninitialized(p) and p['status']['phase'] == 'Failed')
    assert [s['state']['terminated']['exitCode'] for s in pod['status']['initContainerStatuses']] == [0, 1]
    assert incomplete(pod) == 'containers with incomplete status: [step2]'


@conformance(
    '[sig-node] InitContainer [NodeConformance] should not start app containers if init containers fail on a RestartAlways pod [Conformance]'
)
@together
async def test_a_failing_init_container_is_tried_again(world: World) -> None:
    await world.create('p', 'sleep', '1000', restartPolicy='Always', initContainers=inits('false', 'true'))
    pod = await world.until(
        'p', lambda p: stays_uninitialized(p) and p['status']['initContainerStatuses'][0]['restartCount']
    )
    failing, second = pod['status']['initContainerStatuses']
    assert (pod['status']['phase'], failing['lastState']['terminated']['exitCode']) == ('Pending', 1)
    assert second['state']['waiting']['reason'] == 'PodInitializing'
    assert incomplete(pod) == 'containers with incomplete status: [step1 step2]'
