"""The owners of volumes when a node changes between the tracing sandbox and namespaces."""

import os

import pytest

from kcore.env import Env
from knode.localvolumes import ownership
from knode.localvolumes.store import VolumeStore
from knode.migrations import unrecorded_user_ids
from knode.node.config import NodeConfig
from knode.node.linux import userns
from knode.node.linux.userns import UserIdMode
from knode.runtime.shim.contract import UNOWNED_FOR_ROOT, UNOWNED_XATTR
from knode.runtime.shim.state import STATE_FILE


@pytest.fixture
def config(tmp_path):
    return NodeConfig(name='node-1', data_dir=tmp_path, kubeconfig=tmp_path / 'unused')


@pytest.fixture
def start(config, monkeypatch):
    """Settles the ids as a new agent does, and returns them."""

    async def start(available, *, traced, **settings):
        monkeypatch.setattr(userns, '_chosen', [])
        monkeypatch.setattr(userns, '_kept', [])
        monkeypatch.setattr(userns, 'best_user_id_mode', lambda: available)
        await ownership.settle(
            config.model_copy(update=settings), Env.real(), traced=traced, unrecorded=unrecorded_user_ids(config)
        )
        return userns.in_use()

    return start


async def test_data_that_were_traced_keep_one_id_where_a_range_is_available(start):
    assert await start(UserIdMode.RANGE, traced=True) is UserIdMode.TRACED
    assert await start(UserIdMode.RANGE, traced=False) is UserIdMode.SINGLE


async def test_data_of_a_range_keep_it_across_a_time_of_tracing(start):
    await start(UserIdMode.RANGE, traced=False)
    assert await start(None, traced=True) is UserIdMode.TRACED
    assert userns.kept() is UserIdMode.RANGE
    assert await start(UserIdMode.RANGE, traced=False) is UserIdMode.RANGE


@pytest.mark.needs('root', 'userns')
async def test_containers_adopt_the_volumes_that_root_has_written_while_tracing(start, config):
    await start(UserIdMode.ROOT, traced=True)
    data = config.volume_store / 'a/data'
    data.mkdir(parents=True)
    assert await start(UserIdMode.ROOT, traced=False) is UserIdMode.ROOT
    assert {UNOWNED_XATTR, UNOWNED_FOR_ROOT} & {*os.listxattr(data)}
    assert ownership.recorded(config.volume_store) is None


async def test_owners_do_not_change_while_another_node_of_the_store_may_run_a_pod(start, config, tmp_path):
    await start(UserIdMode.SINGLE, traced=False)
    pod = tmp_path / 'other/pods/uid'
    pod.mkdir(parents=True)
    (pod / STATE_FILE).write_text('damage')
    VolumeStore(config.volume_store).add_agent('other', tmp_path / 'other')
    assert await start(UserIdMode.RANGE, traced=False, user_ids='range') is UserIdMode.SINGLE
