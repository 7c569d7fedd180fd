"""Upstream's conformance tests of the node: resizes in place, and the generations of a pod."""
# ruff: noqa: E501 — names of upstream's tests are kept whole, so that they can be searched for

from functools import partial
from typing import Any

import pytest

from kcore.meta import quantity
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from tests.lab.waiting import until
from tests.support.conformance.pods import PATIENTLY, World, condition
from tests.support.conformance.scenarios import together

conformance = pytest.mark.conformance

RESIZE = '[sig-node] Pod InPlace Resize Container {} [MinimumKubeletVersion:1.34] [Conformance]'
GENERATION = '[sig-node] Pods Extended (pod generation) Pod Generation {} [Conformance]'
SHOW_LIMITS = """trap exit TERM; cd /sys/fs/cgroup; while :; do
    echo $(cat memory.max memory/memory.limit_in_bytes cpu.max cpu/cpu.cfs_quota_us 2>&-); sleep 1 & wait
done"""


def size(requests: str, limits: str = '') -> Obj:
    """Resources from words such as `32m 41Mi`."""
    sides = {'requests': requests.split(), 'limits': limits.split()}
    return {s: {'memory' if w.endswith('Mi') else 'cpu': w for w in words} for s, words in sides.items() if words}


def guaranteed(*sizes: str) -> list[Obj]:
    return [size(words, words) for words in sizes]


def containers(sizes: list[Obj], **more: Any) -> list[Obj]:
    return [{'name': f'c{n}', 'resources': resources, **more} for n, resources in enumerate(sizes, 1)]


async def create(world: World, sizes: list[Obj]) -> Obj:
    listed = containers(sizes, image='busybox', command=['sh', '-c', SHOW_LIMITS])
    await world.create('p', containers=listed, restartPolicy='OnFailure')
    return await actuated(world, sizes, 1)


async def actuated(world: World, sizes: list[Obj], generation: int) -> Obj:
    """The pod, once its status shows these resources. No container was restarted."""

    def is_done(pod: Obj) -> bool:
        resizing = condition(pod, 'PodResizePending') or condition(pod, 'PodResizeInProgress')
        return (
            pod['status'].get('observedGeneration') == generation and condition(pod, 'Ready') == 'True' and not resizing
        )

    pod = await world.until('p', is_done)
    assert [c['resources'] for c in pod['spec']['containers']] == sizes
    shown = [(s['resources'], s['allocatedResources'], s['restartCount']) for s in pod['status']['containerStatuses']]
    assert shown == [(resources, resources['requests'], 0) for resources in sizes]
    return pod


async def read_by_containers(world: World, before: list[Obj], sizes: list[Obj]) -> None:
    """Wait until the containers that started with limits find the new ones in their control groups."""
    for n, (old, new) in enumerate(zip(before, sizes, strict=True), 1):
        if 'limits' in old:
            limits = new['limits']
            wanted = {str(quantity.value(limits['memory']))} if 'memory' in limits else set()
            wanted.add(str(max(quantity.milli(limits['cpu']) * 100, 1000)))
            await until(
                partial(world.logs, 'p', container=f'c{n}', tailLines='1'),
                lambda log, w=wanted: w <= {*log.split()},
                **PATIENTLY,
            )


THREE = guaranteed('32m 41Mi', '34m 43Mi', '36m 45Mi')


@pytest.mark.parametrize(
    ('before', 'after', 'and_back'),
    [
        # These three are conformance tests of 1.35 and 1.36 only.
        pytest.param(THREE, guaranteed('37m 46Mi', '39m 48Mi', '31m 40Mi'), True, id='net increase'),
        pytest.param(THREE, guaranteed('37m 46Mi', '29m 38Mi', '31m 40Mi'), True, id='net decrease'),
        pytest.param(THREE, guaranteed('37m 41Mi', '29m 48Mi', '41m 50Mi'), True, id='mixed'),
        pytest.param(
            [size('32m'), size('41Mi'), size('32m 41Mi'), size('32m'), size('41Mi')],
            [size('37m', '47m'), size('36Mi', '56Mi'), size('32m 36Mi'), size('27m 41Mi'), size('32m 46Mi')], False, id='various',
            marks=conformance(RESIZE.format('burstable pods - extended 6 containers - various operations performed (including adding limits and requests)')),
        ),
        pytest.param(
            [size('2m', '9m')], [size('1m', '4m')], True, id='equivalents',
            marks=conformance(RESIZE.format('burstable pods - extended resize with equivalents')),
        ),
    ],
)  # fmt: skip
@pytest.mark.needs('userns')
@together
async def test_containers_are_resized_without_a_restart(
    world: World, before: list[Obj], after: list[Obj], and_back: bool
) -> None:
    await create(world, before)
    for generation, sizes in enumerate([after, before] if and_back else [after], 2):
        patch = {'spec': {'containers': containers(sizes)}}
        await world.client.patch(PODS, 'p', patch, world.namespace, kind='strategic', subresource='resize')
        await actuated(world, sizes, generation)
        await read_by_containers(world, before, sizes)


@conformance(RESIZE.format('resize pod via the replace endpoint'))
@together
async def test_a_pod_is_resized_by_replacing_its_subresource(world: World) -> None:
    pod = await create(world, [size('32m 41Mi')])
    pod['spec']['containers'][0]['resources'] = size('37m 46Mi')
    assert (await world.client.update(PODS, pod, subresource='resize'))['metadata']['generation'] == 2
    pod = await actuated(world, [size('37m 46Mi')], 2)
    answer = await world.client.request('GET', f'{PODS.path(world.namespace)}/p/resize')
    assert await answer.json() == pod


async def observed(world: World, generation: int) -> None:
    pod = await world.until('p', lambda p: p['status'].get('observedGeneration', 0) >= generation)
    assert (pod['metadata']['generation'], pod['status']['observedGeneration']) == (generation, generation)


@conformance(
    GENERATION.format('pod generation should start at 1 and increment per update [MinimumKubeletVersion:1.34]')
)
@together
async def test_each_change_of_a_pods_spec_is_a_generation_that_its_node_observes(world: World) -> None:
    init = {'name': 'i', 'image': 'busybox', 'command': ['true']}
    pod = await world.create('p', image='agnhost', initContainers=[init], restartPolicy='Always')
    await world.running('p')
    toleration = {'key': 'floor', 'operator': 'Equal', 'value': 'wet', 'effect': 'NoSchedule'}
    for patch, generation in [
        ({}, 1),
        ({'spec': {'tolerations': [*pod['spec']['tolerations'], toleration]}}, 2),
        ({'spec': {'activeDeadlineSeconds': 7000}}, 3),
        ({'spec': {'containers': [{'name': 'c', 'image': 'nginx'}]}}, 4),
        ({'spec': {'initContainers': [{'name': 'i', 'image': 'pause'}]}}, 5),
        ({'metadata': {'annotations': {'note': 'moved'}}}, 5),
        ({'metadata': {'generation': 1}}, 5),
    ]:
        await world.client.patch(PODS, 'p', patch, world.namespace, kind='strategic')
        await observed(world, generation)


@conformance(GENERATION.format('custom-set generation on new pods and graceful delete'))
@together
async def test_a_new_pod_has_generation_1_and_its_deletion_is_the_next(world: World) -> None:
    meta = {'name': 'p', 'namespace': world.namespace, 'generation': 37}
    spec = {'containers': [{'name': 'c', 'image': 'agnhost'}]}
    assert (await world.client.create(PODS, {'metadata': meta, 'spec': spec}))['metadata']['generation'] == 1
    await world.running('p')
    assert (await world.client.delete(PODS, 'p', world.namespace, grace_period_s=60))['metadata']['generation'] == 2


@conformance(
    GENERATION.format(
        'issue 500 podspec updates and verify generation and observedGeneration eventually converge [MinimumKubeletVersion:1.34]'
    )
)
@together
async def test_a_node_catches_up_with_500_generations(world: World) -> None:
    await world.create('p', image='agnhost', activeDeadlineSeconds=7000)
    await world.running('p')
    for seconds in range(6999, 6500, -1):
        await world.client.patch(PODS, 'p', {'spec': {'activeDeadlineSeconds': seconds}}, world.namespace)
    await observed(world, 500)
