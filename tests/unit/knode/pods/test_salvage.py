"""The checkpoint that a node rebuilds for a pod whose own is damaged, and the files that an ended pod leaves."""

from types import SimpleNamespace
from unittest import mock

import pytest

from knode.pods import leftovers
from knode.pods.checkpoint import CHECKPOINT_FILE, Checkpoint, Checkpoints
from knode.pods.memory_volumes import MemoryVolumes
from knode.pods.paths import PodPaths
from knode.pods.salvage import Salvage
from knode.runtime.shim.contract import SOCKET_FILE
from knode.runtime.shim.state import STATE_FILE
from knode.runtime.shim_client import ShimConnection

REPORTED = {'containerStatuses': [{'name': 'c', 'containerID': 'process://1'}]}


@pytest.fixture
def node(env, tmp_path):
    return SimpleNamespace(
        env=env,
        checkpoints=Checkpoints(env, tmp_path),
        memory=MemoryVolumes(),
        log_directory=None,
        volume_view=None,
        addresses=SimpleNamespace(has=lambda address: False),
        metrics=SimpleNamespace(orphan_found=lambda: None),
        emit=lambda *event: None,
    )


def damage(node, uid, *files):
    node.checkpoints.directory(uid).mkdir(parents=True)
    for name in files:
        (node.checkpoints.directory(uid) / name).write_text('{')


@pytest.mark.parametrize(
    ('files', 'policy', 'status', 'reason'),
    [
        ([CHECKPOINT_FILE, STATE_FILE], 'Never', {}, 'RecordsLost'),
        ([CHECKPOINT_FILE, STATE_FILE], 'Never', {'containerStatuses': [{'name': 'c'}]}, 'RecordsLost'),
        ([CHECKPOINT_FILE, STATE_FILE], 'Never', REPORTED, None),
        ([CHECKPOINT_FILE, STATE_FILE], 'OnFailure', {}, None),
        ([CHECKPOINT_FILE], 'Never', {}, None),
        ([CHECKPOINT_FILE], 'Always', {'phase': 'Failed', 'reason': 'Evicted'}, 'Evicted'),
    ],
)
async def test_a_pod_fails_only_if_it_had_or_a_container_might_run_twice(
    node, make_pod, *, files, policy, status, reason
):
    damage(node, 'u1', *files)
    salvage = Salvage(node)
    assert await salvage.load() == []
    rebuilt = salvage.rebuild(
        make_pod(restartPolicy=policy) | {'status': {'podIP': '127.64.0.2', 'startTime': 'T', **status}}
    )
    assert (rebuilt.failure and rebuilt.failure.reason) == reason
    assert (rebuilt.handle, rebuilt.address, rebuilt.start_time, salvage.is_waiting) == (None, '', 'T', False)


async def test_a_directory_in_which_something_may_have_run_waits_for_the_api(node):
    for uid, files in (('half-made', []), ('damaged', [CHECKPOINT_FILE]), ('lost', [STATE_FILE])):
        damage(node, uid, *files)
    salvage = Salvage(node)
    await salvage.load()
    assert sorted(path.name for path in node.checkpoints.root.iterdir()) == ['damaged', 'lost']
    await salvage.remove_unclaimed(but={'lost'})
    assert [path.name for path in node.checkpoints.root.iterdir()] == ['lost']


def test_an_ended_pod_keeps_only_its_last_logs_its_termination_messages_and_what_links_lead_to(make_pod, tmp_path):
    kept = ['outside/file', 'pod/volumes/claim/file', 'pod/containers/c/.termination-0', 'pod/logs/c/0.log']
    dropped = [
        'pod/volumes/scratch/file',
        'pod/containers/c/.upper/file',
        'pod/containers/c/file',
        'pod/logs/c/0.log.1',
    ]
    for name in (*kept, *dropped):
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).touch()
    for link in ('pod/containers/init', 'pod/containers/c/link'):
        (tmp_path / link).symlink_to(tmp_path / 'outside')
    volumes = [{'name': 'scratch', 'emptyDir': {}}, {'name': 'claim', 'persistentVolumeClaim': {}}]
    leftovers.discard(make_pod(volumes=volumes, initContainers=[{'name': 'init'}]), PodPaths(tmp_path / 'pod'))
    assert [name for name in (*kept, *dropped) if (tmp_path / name).exists()] == kept


def test_the_checkpoint_of_a_pod_without_a_sandbox_is_read_back(make_pod):
    checkpoint = Checkpoint(make_pod(), start_time='T')
    assert Checkpoint.from_json(checkpoint.to_json()) == checkpoint


async def test_a_running_shim_is_asked_for_the_state_that_its_file_has_lost(node, make_pod, monkeypatch):
    status = {'pid': 77, 'start_ticks': 5, 'containers': [{'name': 'c'}]}
    connection = mock.Mock(call=mock.AsyncMock(return_value=status))
    monkeypatch.setattr(ShimConnection, 'open', mock.AsyncMock(return_value=connection))
    monkeypatch.setattr('knode.pods.salvage._has_own_network', lambda shim, address: False)
    damage(node, 'u1', CHECKPOINT_FILE, STATE_FILE, SOCKET_FILE)
    salvage = Salvage(node)
    await salvage.load()
    rebuilt = salvage.rebuild(make_pod(restartPolicy='Never') | {'status': {'podIP': '127.64.0.2'}})
    assert (rebuilt.failure, rebuilt.handle.pid, rebuilt.handle.start_ticks) == (None, 77, 5)
