"""The status of the Node object, and the events that its changes cause."""

import asyncio
import copy
from dataclasses import replace
from types import SimpleNamespace

import pytest

from kclient.errors import AlreadyExists
from kclient.reflector import Put
from kclient.release import Release
from kcore.features.gates import gates_of
from kcore.tasks import start_detached, stop
from knode import migrations
from knode.node.addresses import AddressPool
from knode.node.config import NodeConfig
from knode.node.keeper import NodeKeeper
from knode.node.release import persist_gates
from knode.node.status import PRESSURE_CONDITIONS, node_status, simulated_machine, transitions
from tests.lab.waiting import WITHIN_S

CALM = {**dict.fromkeys(PRESSURE_CONDITIONS, 'False'), 'Ready': 'True'}


def listed(conditions):
    return [{'type': k, 'status': v} for k, v in conditions.items()]


@pytest.mark.parametrize(
    ('before', 'now', 'reasons'),
    [
        ({}, {**CALM, 'Ready': 'False'},
         ['NodeHasSufficientMemory', 'NodeHasNoDiskPressure', 'NodeHasSufficientPID']),
        ({**CALM, 'Ready': 'False'}, CALM, ['NodeReady']),
        (CALM, CALM, []),
        (CALM, {**CALM, 'Ready': 'False'}, ['NodeNotReady']),
        (CALM, {**CALM, 'MemoryPressure': 'True'}, ['NodeHasInsufficientMemory']),
        (CALM, {**CALM, 'DiskPressure': 'True', 'PIDPressure': 'True'},
         ['NodeHasDiskPressure', 'NodeHasInsufficientPID']),
        (dict.fromkeys(CALM, 'Unknown'), CALM,
         ['NodeHasSufficientMemory', 'NodeHasNoDiskPressure', 'NodeHasSufficientPID', 'NodeReady']),
    ],
)  # fmt: skip
def test_a_changed_node_condition_emits_an_event(before, now, reasons):
    assert list(transitions(listed(before), listed(now))) == reasons


class Api:
    """A fake API with one Node object."""

    def __init__(self) -> None:
        self.node = None

    def within(self, _):
        return self

    async def create(self, resource, obj):
        if self.node is not None:
            raise AlreadyExists({'message': 'nodes "n" already exists', 'code': 409, 'reason': 'AlreadyExists'})
        self.node = copy.deepcopy(obj)
        return self.node

    async def get(self, resource, name):
        return self.node

    async def patch(self, resource, name, change, **_):
        self.node = {**self.node, 'status': {**self.node['status'], **copy.deepcopy(change.get('status') or {})}}
        return self.node


@pytest.fixture
def node(env, tmp_path):
    """Runs an agent's status loop until it has reported, and returns the events of that run."""
    api = Api()

    async def live(*, ready=True, shuts_down=False):
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, listen='127.0.0.1:0')
        pool = AddressPool()
        said = []
        if ready:
            pool.set_cidr('127.64.9.0/24')
        keeper = NodeKeeper(
            config, api, env, pool, emit=lambda *event: said.append(event), details=lambda: {'images': []}
        )
        task = start_detached('status', keeper.run_status())
        async with asyncio.timeout(WITHIN_S):
            await keeper.registered.wait()
            if shuts_down:
                await keeper.close()
        await stop(task)
        return said

    return SimpleNamespace(live=live, api=api)


async def test_an_agent_emits_events_for_its_start_and_for_what_changed_while_it_was_away(node):
    first = await node.live(ready=False)
    assert [reason for _, reason, _ in first] == [
        'Starting',
        'NodeHasSufficientMemory',
        'NodeHasNoDiskPressure',
        'NodeHasSufficientPID',
    ]
    assert first[0] == ('Normal', 'Starting', 'Starting kubelet.')
    assert ('Normal', 'NodeReady', 'Node n status is now: NodeReady') in await node.live()
    assert [reason for _, reason, _ in await node.live()] == ['Starting']


async def test_a_node_that_was_never_ready_reports_its_shutdown(node):
    await node.live(ready=False, shuts_down=True)
    assert 'node is shutting down' in [c['message'] for c in node.api.node['status']['conditions']]


async def test_a_reboot_of_the_machine_is_reported(node):
    await node.live()
    info = node.api.node['status']['nodeInfo']
    new = info['bootID']
    info['bootID'] = 'old'
    assert ('Warning', 'Rebooted', f'Node n has been rebooted, boot id: {new}') in await node.live()


async def test_remembered_pod_addresses_of_an_older_release_get_a_checksum_and_damaged_ones_are_not_used(env, tmp_path):
    async def start():
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path)
        await migrations.add_checksums(config, env, None)
        pool = AddressPool()
        return NodeKeeper(config, Api(), env, pool, emit=print, details=dict), pool

    path = tmp_path / 'pod-cidr'
    path.write_text('127.64.9.0/24')
    assert (await start())[1].cidr == '127.64.9.0/24'
    path.write_text(path.read_text().replace('.9.', '.8.'))
    keeper, pool = await start()
    assert not pool.cidr
    keeper.informer.apply([Put({'metadata': {'name': 'n'}, 'spec': {'podCIDR': '127.64.7.0/24'}})])
    assert (await start())[1].cidr == '127.64.7.0/24'


@pytest.mark.parametrize(
    ('release', 'features', 'in_namespace'), [('1.35', 0, None), ('1.36', 4, None), ('1.37', 4, False)]
)
def test_a_node_reports_the_fields_of_its_release(release, features, in_namespace):
    status = node_status(simulated_machine('n', '1', '1Gi', 1), ['127.0.0.1'], 1, gates_of(release))
    assert status.get('declaredFeatures', []) == sorted(status.get('declaredFeatures', []))
    assert (len(status.get('declaredFeatures', [])), status['nodeInfo'].get('runningInUserNamespace')) == (
        features,
        in_namespace,
    )


def test_an_agent_that_starts_without_the_api_uses_the_gates_that_it_saw_last(env, tmp_path):
    def start():
        release = Release()
        persist_gates(release, env.disk, tmp_path)
        return release

    (tmp_path / 'pod-cidr').write_text('127.64.9.0/24')
    first = start()
    assert first.gates is gates_of('1.33')
    first.hear('1.35,EnvFiles=false')
    first.hear(None)
    again = start()
    assert again.gates == gates_of('1.35', ['EnvFiles=false'])
    assert not again.known.is_set()


@pytest.mark.parametrize(('release', 'shown'), [('1.36', '1001Ki'), ('1.37', '1025024')])
def test_the_size_of_the_disk_has_the_unit_of_the_release(release, shown):
    machine = replace(simulated_machine('n', '1', '1Gi', 1), storage='1001Ki')
    assert node_status(machine, [], 1, gates_of(release))['capacity']['ephemeral-storage'] == shown
