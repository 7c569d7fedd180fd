"""Resizes in place: what fits is granted, what does not waits or is impossible, and the pod says which."""

import asyncio

import pytest

from kcore.features.gates import gates_of
from knode.pods.environment import Downward, resource_value
from knode.pods.model import Start
from knode.pods.plan import decide_actions
from knode.pods.resources import memory_limit, oom_score
from knode.pods.status import obsolete
from knode.pods.watchdog import MemoryWatchdog
from tests.support.rig import VirtualNode


@pytest.fixture
def node(tmp_path):
    return VirtualNode(tmp_path)


def asks(cpu, **more):
    return [{'name': 'c', 'image': 'busybox', 'resources': {'requests': {'cpu': cpu}}, **more}]


def resizes(node, name):
    """The pod's resize conditions as {type: (reason, message)}, and the cpu that its container has."""
    status = node.status(name)
    found = {
        c['type']: (c['reason'] or '', c['message'] or '')
        for c in status['conditions']
        if c['type'].startswith('PodResize')
    }
    return found, status['containerStatuses'][0]['allocatedResources']['cpu']


def test_a_resize_beyond_the_node_is_infeasible_and_the_container_keeps_what_it_has(node):
    async def script():
        node.create('p', containers=asks('1'))
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '5'})
        await asyncio.sleep(5)

    node.run(script)
    text = "Node didn't have enough capacity: cpu, requested: 5000, capacity: 4000"
    assert resizes(node, 'p') == ({'PodResizePending': ('Infeasible', text)}, '1')
    status = node.status('p')['containerStatuses'][0]
    assert (status['resources'], status['restartCount']) == ({'requests': {'cpu': '1'}}, 0)


def test_a_resize_waits_until_another_pod_has_ended(node):
    seen = []

    async def script():
        node.create('p', containers=asks('1'))
        node.create('other', {'run-for': '20'}, containers=asks('2'), restartPolicy='Never')
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '3'})
        await asyncio.sleep(5)
        seen.append(resizes(node, 'p'))
        await asyncio.sleep(20)

    node.run(script)
    text = "Node didn't have enough resource: cpu, requested: 3000, used: 2000, capacity: 4000"
    assert seen == [({'PodResizePending': ('Deferred', text)}, '1')]
    assert resizes(node, 'p') == ({}, '3')


def test_a_resize_waits_until_another_pod_has_shrunk(node):
    async def script():
        node.create('p', containers=asks('1'))
        node.create('other', containers=asks('2'))
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '3'})
        await asyncio.sleep(5)
        node.resize('other', requests={'cpu': '1'})
        await asyncio.sleep(5)

    node.run(script)
    assert resizes(node, 'p') == ({}, '3')


def test_a_resize_that_was_not_granted_reserves_no_resources(node):
    async def script():
        node.create('p', containers=asks('1'))
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '5'})
        node.create('other', containers=asks('3'))
        await asyncio.sleep(5)

    node.run(script)
    assert node.status('other')['phase'] == 'Running'


def test_a_resize_that_is_reverted_is_no_longer_pending(node):
    async def script():
        node.create('p', containers=asks('1'))
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '5'})
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '1'})
        await asyncio.sleep(5)

    node.run(script)
    assert resizes(node, 'p') == ({}, '1')


def test_a_resize_that_restarts_the_container_is_in_progress_until_it_has_ended(node):
    seen = []

    async def script():
        policy = [{'resourceName': 'cpu', 'restartPolicy': 'RestartContainer'}]
        node.create('p', {'stop-for': '4'}, containers=asks('1', resizePolicy=policy))
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '2'})
        await asyncio.sleep(2)
        seen.append((resizes(node, 'p'), node.status('p')['containerStatuses'][0]['resources']))
        await asyncio.sleep(10)

    node.run(script)
    assert seen == [(({'PodResizeInProgress': ('', '')}, '2'), {'requests': {'cpu': '1'}})]
    assert resizes(node, 'p') == ({}, '2')
    assert node.status('p')['containerStatuses'][0]['restartCount'] == 1


def test_an_agent_that_starts_again_remembers_what_it_granted(node, tmp_path):
    async def script():
        node.create('p', containers=asks('1'))
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '2'})
        await asyncio.sleep(5)
        node.resize('p', requests={'cpu': '5'})
        await asyncio.sleep(5)

    node.run(script)
    [kept] = node.host.checkpoints.load()
    assert kept.pod['spec']['containers'][0]['resources'] == {'requests': {'cpu': '2'}}


def test_a_container_that_waits_after_a_crash_is_started_at_once_with_its_new_resources(
    make_pod, make_view, make_record
):
    pod = make_pod(containers=[{'name': 'c', 'image': 'busybox', 'resources': {'limits': {'memory': '96Mi'}}}])
    crashed = make_record(ended=137, backoff_s=300.0, facts={'resources': {'limits': {'memory': '64Mi'}}})
    [start] = decide_actions(make_view(pod, crashed)).actions
    assert isinstance(start, Start)
    assert start.backoff_s == 0.0


def test_a_condition_that_does_not_hold_any_more_is_taken_out_of_the_api():
    pod = {'status': {'conditions': [{'type': 'Ready'}, {'type': 'PodResizePending'}, {'type': 'example.com/mine'}]}}
    assert obsolete(pod, {'conditions': [{'type': 'Ready'}]}) == ['PodResizePending']
    assert obsolete(pod, {'conditions': [{'type': 'PodResizePending'}]}) == []


def change(node, name, **spec):
    """Write the next generation of a pod."""
    pod = node.pods[f'default/{name}']
    meta = {**pod['metadata'], 'generation': pod['metadata'].get('generation', 1) + 1}
    node.write({**pod, 'metadata': meta, 'spec': {**pod['spec'], **spec}})


def limited(memory, name='c', **more):
    return {'name': name, 'image': 'busybox', 'resources': {'limits': {'memory': memory}}, **more}


@pytest.mark.parametrize(
    ('spec', 'whose'),
    [
        (lambda most: {'containers': [limited(most)]}, 'container "c"'),
        (lambda most: {'resources': limited(most)['resources']}, 'pod'),
    ],
)
def test_a_memory_limit_is_lowered_only_when_the_usage_is_below_it(node, spec, whose):
    async def script():
        pod = node.create('p', {'memory': '48Mi'}, **spec('64Mi'))
        await asyncio.sleep(5)
        change(node, 'p', **spec('32Mi'))
        await asyncio.sleep(5)
        change(node, 'p', activeDeadlineSeconds=1000)
        await MemoryWatchdog(node.env, node.workers.states).look()
        await asyncio.sleep(1)
        status = node.status('p')
        [stuck] = [c for c in status['conditions'] if c['type'] == 'PodResizeInProgress']
        assert f'set {whose} memory limit ({32 << 20}) below current usage ({48 << 20})' in stuck['message']
        assert (stuck['reason'], stuck['observedGeneration'], status['observedGeneration']) == ('Error', 2, 3)
        assert status['resources'] == {'limits': {'memory': '64Mi'}}
        node.drivers['process'].reannotate(pod['metadata']['uid'], {'simulated.kubeling.dev/memory': '16Mi'})
        await asyncio.sleep(6)

    node.run(script)
    status = node.status('p')
    assert (status['resources'], status['containerStatuses'][0]['restartCount']) == ({'limits': {'memory': '32Mi'}}, 0)
    assert [reason for _, _, reason, _ in node.events if 'Resize' in reason] == [
        'ResizeStarted',
        'ResizeError',
        'ResizeCompleted',
    ]


def test_a_pods_own_resize_waits_for_room_and_restarts_only_containers_that_inherit_its_limit(node):
    policy = {'resizePolicy': [{'resourceName': 'memory', 'restartPolicy': 'RestartContainer'}]}
    containers = [limited('64Mi', 'own', **policy), {'name': 'inherits', 'image': 'busybox', **policy}]
    small, large = ({'requests': {'cpu': cpu}, 'limits': {'memory': most}} for cpu, most in (('1', '1G'), ('3', '2G')))

    async def script():
        node.create('p', containers=containers, resources=small)
        node.create('other', {'run-for': '20'}, containers=asks('2'), restartPolicy='Never')
        await asyncio.sleep(5)
        change(node, 'p', resources=large)
        await asyncio.sleep(5)
        assert (node.status('p')['resources'], node.status('p')['allocatedResources']) == (small, {'cpu': '1'})
        await asyncio.sleep(20)

    node.run(script)
    status = node.status('p')
    assert (status['resources'], status['allocatedResources']) == (large, {'cpu': '3'})
    assert [s['restartCount'] for s in status['containerStatuses']] == [1, 0]


def test_a_restart_does_not_lower_the_pods_memory_limit_below_what_another_container_still_has(node, monkeypatch):
    policy = {'resizePolicy': [{'resourceName': 'memory', 'restartPolicy': 'RestartContainer'}]}
    totals = []

    async def script():
        driver = node.drivers['process']
        start = driver.start

        async def recording(handle, spec):
            totals.append((spec.name, spec.limits.pod_memory_bytes >> 20))
            return await start(handle, spec)

        monkeypatch.setattr(driver, 'start', recording)
        node.create('p', {'memory.busy': '48Mi'}, containers=[limited('64Mi', 'busy'), limited('64Mi', **policy)])
        await asyncio.sleep(5)
        change(node, 'p', containers=[limited('8Mi', 'busy'), limited('16Mi', **policy)])
        await asyncio.sleep(10)

    node.run(script)
    assert totals == [('busy', 128), ('c', 128), ('c', 64 + 16)]


def test_a_running_init_container_is_resized(node):
    async def script():
        node.create('p', {'run-for.i': '60'}, initContainers=[limited('64Mi', 'i')])
        await asyncio.sleep(5)
        change(node, 'p', initContainers=[limited('96Mi', 'i')])
        await asyncio.sleep(5)

    node.run(script)
    [shown] = node.status('p')['initContainerStatuses']
    assert (shown['resources'], shown['restartCount'], shown['started']) == ({'limits': {'memory': '96Mi'}}, 0, True)


@pytest.mark.parametrize(('priority', 'winner'), [(0, 'early'), (5, 'late')])
def test_waiting_resizes_get_room_by_priority_and_then_by_waiting_time(node, priority, winner):
    async def script():
        node.create('late', containers=asks('1'), priority=priority)
        node.create('early', containers=asks('1'))
        node.create('other', {'run-for': '20'}, containers=asks('2'), restartPolicy='Never')
        for name in ('early', 'late'):
            await asyncio.sleep(5)
            node.resize(name, requests={'cpu': '3'})
        await asyncio.sleep(20)

    node.run(script)
    assert [name for name in ('early', 'late') if resizes(node, name) == ({}, '3')] == [winner]


SUMMARY = '{"containers":[{"name":"c","resources":{"requests":{"cpu":"2"}}}]'


@pytest.mark.parametrize(
    ('release', 'fields', 'events'),
    [
        ('1.33', [], []),
        ('1.34', ['observedGeneration'], [f'Pod resize completed: {SUMMARY}}}']),
        (
            '1.36',
            ['observedGeneration', 'resources', 'allocatedResources'],
            [f'Pod resize {step}: {SUMMARY},"generation":2}}' for step in ('started', 'completed')],
        ),
    ],
)
def test_a_resize_is_reported_as_in_the_clusters_release(tmp_path, release, fields, events):
    node = VirtualNode(tmp_path, gates=gates_of(release))

    async def script():
        node.create('p', containers=asks('1'))
        await asyncio.sleep(5)
        change(node, 'p', containers=asks('2'))
        await asyncio.sleep(5)

    node.run(script)
    status = node.status('p')
    assert [field for field in ('observedGeneration', 'resources', 'allocatedResources') if field in status] == fields
    assert {c.get('observedGeneration') for c in status['conditions']} == {2 if fields else None}
    assert [text for *_, text in node.heard('p', 'ResizeStarted', 'ResizeCompleted')] == events


def test_containers_without_resources_of_their_own_get_those_of_their_pod(make_pod):
    pod = make_pod(containers=[{'name': 'a'}, {'name': 'b'}], resources={'limits': {'memory': '1Gi'}})
    facts = Downward((), (), '', {'cpu': '4', 'memory': '4Gi'})
    limits = [resource_value(pod, {}, {'resource': f'limits.{name}'}, facts) for name in ('memory', 'cpu')]
    assert (limits, memory_limit(pod['spec'])) == ([str(1 << 30), '4'], 1 << 30)
    assert oom_score(pod, {'name': 'a'}, facts.allocatable, 'Burstable') == 875


def test_a_downward_api_volume_follows_a_resize(node, tmp_path):
    item = {'path': 'cpu', 'resourceFieldRef': {'containerName': 'c', 'resource': 'requests.cpu'}}

    async def script():
        node.create('p', containers=asks('1'), volumes=[{'name': 'v', 'downwardAPI': {'items': [item]}}])
        await asyncio.sleep(1)
        node.resize('p', requests={'cpu': '2'})
        await asyncio.sleep(1)

    node.run(script)
    assert (tmp_path / 'pods/u1/volumes/v/cpu').read_text() == '2'


def test_a_running_pod_gets_the_status_of_a_newer_release_without_a_restart(tmp_path):
    node = VirtualNode(tmp_path, gates=gates_of('1.33'))

    async def script():
        node.create('p', containers=asks('1'))
        change(node, 'p')
        await asyncio.sleep(1)
        node.host.release.set(gates_of('1.37'))
        await asyncio.sleep(1)

    node.run(script)
    assert (node.status('p')['observedGeneration'], len(node.heard('p', 'Started', 'Killing'))) == (2, 1)
