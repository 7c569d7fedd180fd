"""What a running machine does and says when the servers that answer have come back with other disks."""

import asyncio
import base64
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest

from kclient.blocking.jointokens import ROSTER_ENTRY
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import trust
from kubeling.cluster.machines.roster import Roster, Server, change
from kubeling.cluster.pki.certificates import Authority
from tests.support.kubeling.cluster.machines.server import env, layout

__all__ = ['env', 'layout']


@pytest.fixture
def with_store(layout):
    return replace(layout, settings=replace(layout.settings, storage='', stores=1))


@pytest.fixture
def earlier_cluster(layout, env):
    """A client of a cluster whose roster is one epoch before this server's."""
    own = Roster.load(layout, env)
    text = own.model_copy(update={'epoch': own.epoch - 1}).model_dump_json()
    signature = base64.b64encode(Authority(layout.pki, env).sign(text.encode())).decode()
    return AsyncMock(env=env, get=AsyncMock(return_value={'data': {ROSTER_ENTRY: f'{signature}\n{text}'}}))


async def test_a_restored_server_publishes_its_roster_over_that_of_the_backup(with_store, earlier_cluster, env):
    roster = await change(earlier_cluster, with_store)
    assert roster.epoch == Roster.load(with_store, env).epoch
    assert roster.model_dump_json() in earlier_cluster.update.call_args.args[1]['data'][ROSTER_ENTRY]


async def test_one_of_several_servers_leaves_the_roster_of_an_earlier_epoch_alone(with_store, earlier_cluster, env):
    roster = Roster.load(with_store, env)
    roster.servers['km2'] = Server(uid='u2', ip='10.99.0.2', member=2, version='1')
    roster.save(with_store, env)
    with pytest.raises(ClusterError, match='from before a recovery or a restore'):
        await change(earlier_cluster, with_store)
    earlier_cluster.update.assert_not_called()


def test_a_server_with_other_keys_learns_what_joining_again_can_lose(with_store):
    said = trust.advice(with_store, trust.Lockout.NEW_KEYS, 'https://10.99.0.2:6443')
    assert 'that loses the writes that only km1 has' in said
    assert '`kctl server --recover` on km1' in said


def test_a_server_without_a_store_member_is_not_told_to_recover(layout):
    assert '--recover' not in trust.advice(layout, trust.Lockout.NEW_KEYS, 'https://10.99.0.2:6443')


async def test_a_machine_asks_for_a_restart_only_while_the_node_that_it_had_is_gone(layout, env, monkeypatch):
    file = trust.lockout_file(layout)
    file.parent.mkdir(exist_ok=True)
    node = {'kind': 'Node'}
    answers = [None, node, None, node]
    said = []

    async def read(*_):
        said.append(file.read_text() if file.exists() else '')
        if not answers:
            raise asyncio.CancelledError
        return answers.pop(0)

    monkeypatch.setattr(trust, 'read', read)
    monkeypatch.setattr(trust, 'WATCH_S', 0)
    monkeypatch.setattr(trust, 'FIRST_CONTACT_S', 0)
    with pytest.raises(asyncio.CancelledError):
        await trust.watch(layout, Mock(env=env))
    assert [bool(text) for text in said] == [False, False, False, True, False]
    assert 'has no Node km1' in said[3]
    assert 'run `kctl server` again' in said[3]
