"""A container that must not be restarted runs at most once, whatever becomes of its sandbox and its records."""

import asyncio

import pytest

from knode.pods.checkpoint import CHECKPOINT_FILE
from knode.runtime.shim.state import STATE_FILE
from tests.support.rig import VirtualNode

MAIN = {'name': 'c', 'image': 'busybox'}
INITS = [{'name': 'first', 'image': 'busybox'}]


@pytest.fixture
def node(tmp_path):
    return VirtualNode(tmp_path)


@pytest.mark.parametrize(
    ('spec', 'expected'),
    [
        ({'restartPolicy': 'Never', 'initContainers': INITS}, {'first': True, 'c': True}),
        (
            {'restartPolicy': 'Never', 'initContainers': [INITS[0] | {'restartPolicy': 'Always'}]},
            {'first': False, 'c': True},
        ),
        ({'containers': [MAIN | {'restartPolicy': 'Never'}]}, {'c': True}),
        ({'restartPolicy': 'OnFailure', 'ephemeralContainers': INITS}, {'first': True, 'c': False}),
    ],
)
def test_the_driver_is_told_which_containers_must_not_run_twice(node, monkeypatch, spec, expected):
    driver = node.drivers['process']
    start = driver.start
    told = {}

    async def noting(handle, container):
        told[container.name] = container.runs_once
        return await start(handle, container)

    async def script():
        node.create('p', **spec)
        await asyncio.sleep(5)

    monkeypatch.setattr(driver, 'start', noting)
    node.run(script)
    assert told == expected


@pytest.mark.parametrize(('policy', 'runs', 'phase'), [('Never', 1, 'Failed'), ('OnFailure', 2, 'Pending')])
def test_a_finished_init_container_runs_in_a_new_sandbox_only_if_its_pod_restarts(node, policy, runs, phase):
    waiting = MAIN | {'envFrom': [{'configMapRef': {'name': 'absent'}}]}

    async def script():
        node.create('p', containers=[waiting], initContainers=INITS, restartPolicy=policy)
        await asyncio.sleep(5)
        node.drivers['process'].kill_all()
        await asyncio.sleep(60)

    node.run(script)
    assert len(node.heard('p', 'Started')) == runs
    assert node.status('p')['phase'] == phase


async def damage_files(node):
    """Reboot the node, which loses the pod's checkpoint and damages its records. Returns the pod's directory."""
    [state] = node.workers.states()
    (state.paths.root / 'data').write_text('kept')
    async with node.agent_away():
        node.drivers['process'].forget(state.handle)
        (state.paths.root / CHECKPOINT_FILE).unlink()
        (state.paths.root / STATE_FILE).write_bytes(b'damaged')
        node.listed.set()
    await asyncio.sleep(5)
    return state.paths.root


def test_a_pod_fails_if_neither_the_node_nor_the_api_knows_whether_its_container_has_run(node):
    async def script():
        node.create('p', restartPolicy='Never')
        await asyncio.sleep(5)
        await damage_files(node)

    node.run(script)
    assert len(node.heard('p', 'Started')) == 1
    assert (node.status('p')['phase'], node.status('p')['reason']) == ('Failed', 'RecordsLost')


def test_a_pod_whose_records_are_damaged_keeps_its_files(node):
    async def script():
        node.create('p')
        await asyncio.sleep(5)
        directory = await damage_files(node)
        assert (directory / 'data').read_text() == 'kept'

    node.run(script)
    assert node.status('p')['phase'] == 'Running'
