"""Which kind of user ids a node settles on, and which of its data are converted for that."""

from pathlib import Path

import pytest

from knode.localvolumes import ownership
from knode.localvolumes.store import VolumeStore
from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode

RANGE, SINGLE, TRACED = UserIdMode.RANGE, UserIdMode.SINGLE, UserIdMode.TRACED


@pytest.fixture
def settle(env, tmp_path, monkeypatch):
    """Settles a node of a user with a range. Returns the records of its store and its own, and the operations."""
    operations = []

    async def run(*calls):
        operations.extend(f'{name} {Path(path).name}' for name, path in calls)
        return [{} for _ in calls]

    monkeypatch.setattr(ownership, 'run_operations', run)
    monkeypatch.setattr(userns, 'best_user_id_mode', lambda: RANGE)
    monkeypatch.setattr(userns, '_kept', [])
    monkeypatch.setattr(userns, '_chosen', [])

    async def settle(stored, wanted='keep', **how):
        store = tmp_path / 'store'
        store.mkdir()
        if stored:
            (store / ownership.RECORD).symlink_to(stored)
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=tmp_path, volume_dir=store, user_ids=wanted)
        await ownership.settle(config, env, **how)
        return ownership.recorded(store), ownership.recorded(tmp_path), operations

    return settle


@pytest.mark.parametrize(('unrecorded', 'kind'), [(None, RANGE), (SINGLE, SINGLE)])
async def test_data_without_a_record_keep_their_kind_and_new_data_get_the_best(settle, unrecorded, kind):
    assert await settle(None, unrecorded=unrecorded) == (kind, kind, [])
    assert userns.in_use() is kind


async def test_a_node_follows_the_record_of_its_store(settle):
    assert await settle(SINGLE) == (SINGLE, SINGLE, ['give_to_root pods', 'give_to_root root'])
    assert userns.in_use() is SINGLE


async def test_the_tracing_sandbox_leaves_data_of_a_range_alone(settle):
    assert await settle(RANGE, traced=True) == (RANGE, TRACED, [])
    assert (userns.in_use(), userns.kept()) == (TRACED, RANGE)


@pytest.mark.parametrize(('unrecorded', 'trees'), [(None, ['store', 'pods', 'root']), (SINGLE, ['store'])])
async def test_on_request_data_of_a_range_are_converted_for_the_tracing_sandbox(settle, unrecorded, trees):
    operations = [*(f'give_to_root {tree}' for tree in trees), f'discard layers-{RANGE}']
    assert await settle(RANGE, 'single', traced=True, unrecorded=unrecorded) == (TRACED, TRACED, operations)


def test_a_store_that_was_never_opened_has_no_id(tmp_path):
    assert not VolumeStore(tmp_path).id()


@pytest.mark.parametrize(('best', 'before', 'after'), [(RANGE, SINGLE, RANGE), (UserIdMode.ROOT, TRACED, None)])
async def test_the_root_of_a_sibling_without_an_agent_is_converted_once(
    settle, env, tmp_path, monkeypatch, *, best, before, after
):
    async def run(*calls):
        converted.extend(str(Path(call[1]).relative_to(tmp_path)) for call in calls)
        return [{} for _ in calls]

    converted = []
    monkeypatch.setattr(ownership, 'run_operations', run)
    monkeypatch.setattr(userns, 'best_user_id_mode', lambda: best)
    for name in ('store', 'node-1', 'node-2', 'node-3'):
        (tmp_path / name / 'root').mkdir(parents=True)
        (tmp_path / name / ownership.RECORD).symlink_to(before)
    for name in ('node-1', 'node-2'):
        places = {'data_dir': tmp_path / name, 'volume_dir': tmp_path / 'store'}
        await ownership.settle(NodeConfig(name=name, kubeconfig='/dev/null', user_ids='range', **places), env)
    assert [tree for tree in converted if tree.endswith('root')] == ['node-1/root', 'node-2/root', 'node-3/root']
    assert ownership.recorded(tmp_path / 'node-3') is after
