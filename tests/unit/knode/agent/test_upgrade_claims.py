"""The checkpoints that agents of earlier releases wrote for a running pod whose claim a DRA plugin had prepared.

Each is that of the pod `a` in the release's own `tests/processes/containers/test_devices.py`.
Releases 0.2.1 to 0.5.0 store a claim alike. Release 0.6.0 adds the key `device`.
"""

from types import SimpleNamespace

import pytest

from kcore.statefile import verify_checksum
from knode.pods.checkpoint import Checkpoint
from knode.pods.csi import protocol
from knode.pods.csi.protocol import all_of, encode, text_of
from knode.pods.devices.claims import Claims
from knode.pods.prepared_claims import Health
from knode.pods.steps.devices import Devices
from knode.runtime.driver import ContainerSpec, Mount
from knode.runtime.node_root import NodeRoot
from tests.support.paths import TESTS
from tests.support.releases import COMMITS


def stored(release):
    return (TESTS / 'golden' / f'node-{COMMITS[release]}' / 'pod.json').read_bytes()


def state_of(release):
    checkpoint = Checkpoint.from_json(stored(release))
    driver = SimpleNamespace(capabilities=SimpleNamespace(has_mounts=True))
    return SimpleNamespace(
        checkpoint=checkpoint, pod=checkpoint.pod, handle=checkpoint.handle, driver=driver, unsaved=False
    )


each_release = pytest.mark.parametrize('release', ['0.5.0', '0.6.0'])


@each_release
def test_saving_the_checkpoint_again_loses_nothing(release):
    before = verify_checksum(stored(release))
    after = verify_checksum(Checkpoint.from_json(stored(release)).to_json())
    assert {key: after[key] for key in before} == before


@each_release
async def test_a_restarted_container_gets_its_device_without_a_call_of_the_plugin(release, env, tmp_path):
    state = state_of(release)
    config = SimpleNamespace(name='n1', data_dir=tmp_path, node_mounts=())
    host = SimpleNamespace(node_root=NodeRoot(config, env, ask=None, machine_id='1', logs=tmp_path / 'logs'))
    container = SimpleNamespace(spec=state.pod['spec']['containers'][0])
    spec, [note] = await Devices(host)(state, container, ContainerSpec('id', 'c', 1, ('sh',), {}, '/', 'log'))
    assert spec.env == {'GPU': '0'}
    assert spec.mounts == (
        Mount('/etc/hostname', '/node', True, within=f'{tmp_path}/root'),
        Mount('/dev/ptmx', '/dev/gpu0', False, within=f'{tmp_path}/root', is_device=True),
    )
    assert note.reason == 'DeviceEditsIgnored'


@pytest.mark.parametrize(('release', 'health'), [('0.5.0', 'Unknown'), ('0.6.0', 'Healthy')])
def test_the_status_has_the_reported_health_if_the_checkpoint_names_the_device(release, health):
    state = state_of(release)
    [driver] = state.checkpoint.claims[0]['plugins']
    claims = Claims()
    claims.reported = lambda device: Health('Healthy' if device == f'{driver}/node-1/gpu-0' else 'Unknown')
    status = {'containerStatuses': [{'name': 'c'}]}
    claims.add_health(state, status, messages=True)
    [shown] = status['containerStatuses'][0]['allocatedResourcesStatus']
    assert shown == {'name': 'claim:c', 'resources': [{'resourceID': 'a.io/gpu=0', 'health': health}]}


@each_release
async def test_the_plugin_is_asked_to_unprepare_the_claim_when_the_pod_ends(release, monkeypatch):
    state = state_of(release)
    [claim] = verify_checksum(stored(release))['claims']
    calls = []

    async def driver(name, of_devices):
        return SimpleNamespace(endpoint=name, device_service='v1.DRAPlugin')

    async def call(root, endpoint, method, request, timeout_s):
        [named] = all_of(request, 1)
        calls.append((endpoint, method.rpartition('/')[2], *(text_of(named, field) for field in (1, 2, 3))))
        return encode((1, encode((1, claim['uid']))))

    monkeypatch.setattr(protocol, 'call', call)
    await Claims(lambda: [state], SimpleNamespace(root=None, driver=driver)).unprepare(state)
    namespace = state.pod['metadata']['namespace']
    assert calls == [(claim['plugins'][0], 'NodeUnprepareResources', namespace, claim['uid'], 'c')]
    assert (state.checkpoint.claims, state.unsaved) == ((), True)
