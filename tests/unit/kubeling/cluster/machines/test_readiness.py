"""When a machine counts as ready, as outgrown by its cluster, or as stopped."""

from contextlib import nullcontext
from datetime import timedelta
from types import SimpleNamespace
from unittest.mock import AsyncMock, patch

import pytest

from kcore.env import Env
from kcore.meta.gvk import LEASES
from kstore.errors import Unreachable
from kubeling.cluster.directory import supervisors
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.machines import founding, greeting, operations, outgrown, settings
from kubeling.cluster.machines.roster import KEYS_ANNOTATION, Roster
from kubeling.cluster.settings import network
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.machines.server import OPTIONS, env

__all__ = ['env']


@pytest.fixture(scope='module')
def layout(tmp_path_factory):
    """A server that the tests share, because its keys are slow to make."""
    data = tmp_path_factory.mktemp('server')
    (data / 'run').mkdir()
    with patch.object(settings, 'check_addresses'), patch.object(network, 'obstacle', return_value='a unit test'):
        return founding.new_cluster(data, OPTIONS, Env.real())


@pytest.mark.parametrize(
    ('facts', 'is_ready'),
    [
        ({}, True),
        ({'renewed_s': -1}, False),
        ({'ready': 'False'}, False),
        ({'keys': 'earlier'}, False),
        ({'shortages': ['the store is full']}, False),
        ({'given': override(apis=0)}, False),
    ],
    ids=str,
)
async def test_a_server_is_ready_once_its_present_agent_reports_with_the_present_keys(
    layout, env, monkeypatch, facts, is_ready
):
    env.clock.now = env.clock.now.replace(microsecond=0)
    renewed = env.clock.now + timedelta(seconds=facts.get('renewed_s', 0))
    lease = {'spec': {'renewTime': f'{renewed:%Y-%m-%dT%H:%M:%S.%fZ}'}}
    node = {
        'metadata': {'annotations': {KEYS_ANNOTATION: facts.get('keys', Roster.load(layout, env).keys)}},
        'status': {'conditions': [{'type': 'Ready', 'status': facts.get('ready', 'True')}]},
    }
    monkeypatch.setattr(greeting, 'PATIENCE_S', 0)
    monkeypatch.setattr(greeting.space, 'shortages', AsyncMock(return_value=facts.get('shortages', [])))
    client = SimpleNamespace(get=AsyncMock(side_effect=lambda kind, *_: lease if kind == LEASES else node))
    assert await greeting.Greeting(layout.changed(facts.get('given', override())), env)._ready(client) is is_ready


def status(member, voters, *disputes):
    return {'member': member, 'voters': voters, 'disputes': [{'address': address} for address in disputes]}


@pytest.mark.parametrize(
    ('own', 'peer', 'found'),
    [
        (status(1, [1], '127.0.0.2:1'), status(2, [1, 2]), '127.0.0.2'),
        (status(1, [1], '127.0.0.2:1'), status(2, [1]), ''),
        (status(1, [1], '127.0.0.2:1'), Unreachable('no answer'), ''),
        (status(1, [3], '127.0.0.2:1'), status(2, [1, 2]), ''),
        (Unreachable('it starts'), status(2, [1, 2]), ''),
    ],
    ids=['another voter', 'a learner', 'a silent peer', 'no voter itself', 'not started'],
)
async def test_only_a_lone_voter_is_outgrown_and_only_by_a_peer_that_votes(
    layout, env, monkeypatch, *, own, peer, found
):
    answers = {layout.address('store', 1): [own, status(1, [1, 2])], ('127.0.0.2', 1): [peer]}

    def client(_, addresses, *__):
        return nullcontext(SimpleNamespace(status=AsyncMock(side_effect=answers[addresses[0]])))

    monkeypatch.setattr(outgrown, 'store_client', client)
    monkeypatch.setattr(outgrown, 'FIRST_S', 1e-6)
    assert await outgrown.voter_elsewhere(layout, env) == found


@pytest.mark.parametrize(
    ('apis', 'runs', 'last'),
    [(1, False, 'They are stopped; `'), (1, True, 'the servers'), (0, True, 'These are the components of km1')],
    ids=['stopped', 'server', 'agent'],
)
def test_only_a_running_server_shows_the_state_of_the_cluster(layout, env, monkeypatch, capsys, *, apis, runs, last):
    monkeypatch.setattr(operations.narrator, 'parts', lambda *_: [])
    monkeypatch.setattr(operations.report, 'show', AsyncMock(side_effect=lambda *_: print('the servers')))
    for name in ('show_health', 'capabilities', 'show_etcd'):
        monkeypatch.setattr(operations.status, name, AsyncMock(return_value=[]))
    with supervisors.post(layout, supervisors.SUPERVISOR, env) if runs else nullcontext():
        operations.MachineOperations(layout.changed(override(apis=apis)), env).show_status()
    assert capsys.readouterr().out.splitlines()[-1].startswith(last)


def test_a_machine_names_the_command_that_has_its_status_as_json(layout, env):
    with pytest.raises(ClusterError, match='kctl machines -o json'):
        operations.MachineOperations(layout, env).snapshot()


async def test_the_leading_manager_is_that_of_the_machine_which_holds_the_lease(layout, env, monkeypatch):
    monkeypatch.setattr(operations.roles, 'lease_holder', AsyncMock(return_value='km2'))
    assert await operations._target(layout, 'manager-leader', env) == ('km2', 'manager-1')
