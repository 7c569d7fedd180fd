"""An agent that starts: what it does with the pods of its predecessor before and after the API has listed them."""

import asyncio
import dataclasses
from datetime import UTC, datetime

import orjson
import pytest
from structlog.testing import capture_logs

from kcore import installation
from knode.pods.checkpoint import CHECKPOINT_FILE, Checkpoint
from knode.pods.model import PodFailure
from knode.pods.static.manifest import mirror_of, static_pod
from tests.support.rig import VirtualNode

MAIN = {'name': 'c', 'image': 'busybox'}
OTHER = {'name': 'other', 'image': 'busybox'}
LARGE = {**MAIN, 'resources': {'requests': {'cpu': '3'}}}


@pytest.fixture
def node(tmp_path):
    return VirtualNode(tmp_path)


def static(container=MAIN, **spec):
    manifest = {
        'apiVersion': 'v1',
        'kind': 'Pod',
        'metadata': {'name': 's'},
        'spec': {'containers': [container], **spec},
    }
    return static_pod(orjson.dumps(manifest), '/m/s', 'n', datetime(2026, 1, 2, tzinfo=UTC))


def running(node):
    """The names of the pods with a running container."""
    return [
        s.pod['metadata']['name'] for s in node.workers.states() if any(a[-1].running for a in s.records().values())
    ]


@pytest.mark.parametrize('is_deleted', [False, True])
@pytest.mark.parametrize(
    'spec', [{}, {'initContainers': [OTHER]}, {'initContainers': [OTHER | {'restartPolicy': 'Always'}]}]
)
def test_after_a_reboot_a_container_starts_only_when_the_api_has_listed_its_pod(node, spec, is_deleted):
    async def script():
        node.create('p', **spec)
        await asyncio.sleep(5)
        async with node.agent_away():
            node.drivers['process'].kill_all()
            node.events.clear()
            if is_deleted:
                node.pods.clear()
        await asyncio.sleep(600)
        assert node.heard('p', 'Started', 'SandboxChanged') == []
        node.listed.set()
        await asyncio.sleep(5)
        assert running(node) == ([] if is_deleted else ['p'])
        assert bool(node.heard('p', 'Started')) is not is_deleted

    node.run(script)


def test_pods_that_the_node_has_no_record_of_keep_their_addresses_and_no_new_pod_gets_one_of_them(node):
    recorded = {'first': '127.64.9.2', 'later': '127.64.9.40'}

    async def script():
        async with node.agent_away():
            node.create('new')
            for name, address in recorded.items():
                node.write(node.create(name) | {'status': {'phase': 'Running', 'podIP': address}})
        node.listed.set()
        await asyncio.sleep(5)

    node.run(script)
    assert {name: node.status(name)['podIP'] for name in recorded} == recorded
    assert node.status('new')['podIP'] not in recorded.values()


def test_a_container_that_has_exited_for_the_deletion_of_its_pod_is_not_started_again(node):
    async def script():
        node.create('p', {'stop-for': '1'})
        await asyncio.sleep(5)
        node.delete('p')
        await asyncio.sleep(0.5)
        async with node.agent_away():
            await asyncio.sleep(2)
        await asyncio.sleep(1)
        node.listed.set()
        await asyncio.sleep(5)

    node.run(script)
    assert len(node.heard('p', 'Started')) == 1
    assert node.pods == {}


@pytest.mark.parametrize(
    ('notes', 'spec'),
    [
        ({'live': 'false'}, {'containers': [MAIN | {'livenessProbe': {'exec': {}, 'initialDelaySeconds': 20}}]}),
        ({}, {'activeDeadlineSeconds': 20}),
    ],
)
def test_a_running_container_is_stopped_only_when_the_api_has_listed_its_pod(node, notes, spec):
    async def script():
        node.create('p', notes, **spec)
        await asyncio.sleep(5)
        async with node.agent_away():
            pass
        await asyncio.sleep(600)
        assert node.heard('p', 'Killing') == []
        assert running(node) == ['p']
        node.listed.set()
        await asyncio.sleep(60)
        assert node.heard('p', 'Killing') != []

    node.run(script)


def test_a_static_pod_starts_again_without_the_api(node):
    async def script():
        node.manager.static.set([static()])
        await asyncio.sleep(5)
        async with node.agent_away():
            node.drivers['process'].kill_all()
        await asyncio.sleep(5)
        assert running(node) == ['s-n']

    node.run(script)


def test_a_static_pod_of_the_previous_agent_ends_only_when_every_manifest_has_been_read(node):
    async def script():
        node.manager.static.set([static()])
        await asyncio.sleep(5)
        async with node.agent_away():
            node.listed.set()
        node.manager.static.set([], is_complete=False)
        await asyncio.sleep(60)
        assert running(node) == ['s-n']
        node.manager.static.set([])
        await asyncio.sleep(60)
        assert running(node) == []

    node.run(script)


@pytest.mark.parametrize('is_wanted', [False, True])
def test_the_files_of_a_static_pod_with_a_damaged_checkpoint_stay_until_the_manifests_are_read(node, is_wanted):
    pod = static()
    directory = node.host.checkpoints.directory(pod['metadata']['uid'])

    async def script():
        node.manager.static.set([pod])
        await asyncio.sleep(5)
        (directory / 'data').touch()
        async with node.agent_away():
            (directory / CHECKPOINT_FILE).write_bytes(b'damaged')
            mirror = mirror_of(pod, {'metadata': {'name': 'n', 'uid': 'n'}})
            mirror['metadata']['uid'] = 'mirror'
            node.write(mirror)
            node.listed.set()
        await asyncio.sleep(5)
        node.manager.static.set([pod] if is_wanted else [])
        await asyncio.sleep(5)

    node.run(script)
    assert (directory / 'data').exists() is is_wanted


def test_with_its_setting_an_agent_starts_containers_again_without_the_api(node):
    async def script():
        node.create('p')
        await asyncio.sleep(5)
        async with node.agent_away():
            node.drivers['process'].kill_all()
            node.host = dataclasses.replace(node.host, restart_without_api=True)
        await asyncio.sleep(5)
        assert running(node) == ['p']

    node.run(script)


def test_a_shutdown_before_the_first_list_fails_only_the_pods_that_run(node):
    async def script():
        node.create('p')
        node.create('done', {'run-for': '1'}, restartPolicy='Never')
        await asyncio.sleep(5)
        async with node.agent_away():
            pass
        await node.manager.terminate(PodFailure('Terminated', 'over'), {0: 20.0})
        assert running(node) == []

    node.run(script)
    assert (node.status('p')['phase'], node.status('done')['phase']) == ('Failed', 'Succeeded')


def test_a_new_static_pod_preempts_no_pod_that_the_api_has_not_listed(node):
    async def script():
        node.create('p', containers=[LARGE])
        await asyncio.sleep(5)
        async with node.agent_away():
            pass
        node.manager.static.set([static(LARGE)])
        await asyncio.sleep(60)
        assert running(node) == ['p']
        node.listed.set()
        await asyncio.sleep(60)
        assert running(node) == ['s-n']

    node.run(script)


def test_a_pod_that_has_finished_while_the_agent_was_away_leaves_its_room_to_a_new_one(node):
    async def script():
        node.create('old', {'run-for': '10'}, containers=[LARGE], restartPolicy='Never')
        await asyncio.sleep(5)
        async with node.agent_away():
            await asyncio.sleep(10)
            node.create('new', containers=[LARGE])
            node.listed.set()
        await asyncio.sleep(5)

    node.run(script)
    assert (node.status('old')['phase'], node.status('new')['phase']) == ('Succeeded', 'Running')


def test_a_pod_that_has_succeeded_is_not_failed_by_the_next_agent(node):
    async def script():
        pod = node.create('p', {'run-for': '1'}, restartPolicy='Never')
        await asyncio.sleep(5)
        async with node.agent_away():
            node.write({**pod, 'status': node.status('p')})
            node.listed.set()
        await asyncio.sleep(5)

    node.run(script)
    assert node.status('p')['phase'] == 'Succeeded'


def test_a_container_that_only_the_api_remembers_does_not_run_twice(node):
    async def script():
        pod = node.create('p', restartPolicy='Never')
        await asyncio.sleep(5)
        [state] = node.workers.states()
        async with node.agent_away():
            node.write({**pod, 'status': node.status('p')})
            node.drivers['process'].forget(state.handle)
        await asyncio.sleep(5)
        node.listed.set()
        await asyncio.sleep(5)

    node.run(script)
    assert len(node.heard('p', 'Started')) == 1
    assert node.status('p')['phase'] == 'Failed'


def test_a_pod_that_is_deleted_while_its_configuration_is_read_is_not_started(node):
    async def read(resource, name, namespace):
        await asyncio.sleep(10)
        return {'metadata': {'name': name}}

    async def script():
        node.host.objects.read = read
        node.create('p', containers=[MAIN | {'envFrom': [{'configMapRef': {'name': 'slow'}}]}])
        await asyncio.sleep(5)
        node.delete('p')
        await asyncio.sleep(60)

    node.run(script)
    assert node.heard('p', 'Started') == []
    assert node.pods == {}


def test_no_image_counts_as_unused_until_the_pods_of_the_previous_agent_are_listed(node):
    async def script():
        node.create('p')
        await asyncio.sleep(5)
        in_use = node.manager.images_in_use()
        async with node.agent_away():
            pass
        await asyncio.sleep(60)
        assert node.manager.images_in_use() is None
        node.listed.set()
        await asyncio.sleep(5)
        assert node.manager.images_in_use() == in_use != set()

    node.run(script)


def test_a_pod_whose_checkpoint_lacks_the_security_level_gets_it_while_its_containers_run(node):
    async def script():
        node.create('p')
        await asyncio.sleep(5)
        async with node.agent_away():
            path = node.host.checkpoints.directory('u1') / CHECKPOINT_FILE
            path.write_bytes(dataclasses.replace(Checkpoint.from_json(path.read_bytes()), level='').to_json())
        node.listed.set()
        await asyncio.sleep(5)
        assert node.workers['u1'].state.checkpoint.level == 'privileged'  # that of all simulated pods

    node.run(script)


@pytest.mark.parametrize('is_broken', [True, False])
def test_a_crashed_sync_is_retried_and_blames_the_installation_only_if_that_is_broken(node, monkeypatch, is_broken):
    async def crash(sandbox, changed):
        raise ImportError('a module is gone')

    async def script():
        with monkeypatch.context() as patch:
            patch.setattr(node.drivers['process'], 'open', crash)
            patch.setattr(installation, 'is_broken', lambda: is_broken)
            node.create('p')
            await asyncio.sleep(5)
        await asyncio.sleep(60)
        assert running(node) == ['p']

    with capture_logs():  # rendering the tracebacks is slow
        node.run(script)
    assert {text for _, _, text in node.heard('p', 'FailedSync')} == ({installation.NOTICE} if is_broken else set())


@pytest.mark.parametrize(('code', 'is_broken', 'count'), [('1', True, 1), ('0', True, 0), ('1', False, 0)])
def test_a_container_that_fails_on_a_broken_installation_gets_a_warning(node, monkeypatch, code, is_broken, count):
    async def script():
        node.create('p', {'run-for': '1', 'exit-code': code}, restartPolicy='Never')
        await asyncio.sleep(5)

    monkeypatch.setattr(installation, 'is_broken', lambda: is_broken)
    node.run(script)
    assert [text.startswith('Container c has failed') for _, _, text in node.heard('p', 'Failed')] == [True] * count
