"""Whom the words of `kctl chaos` mean, and what it refuses. This process stands in for the cluster's."""

import asyncio
import contextlib
import json
import os
import signal
from unittest.mock import AsyncMock

import pytest

from kclient.api import Client
from kclient.errors import ClientError
from kcore.env import Env
from kstore.errors import StoreError
from kubeling.chaos import injector as injecting
from kubeling.chaos.injector import FaultInjector
from kubeling.cluster.directory import supervisors
from kubeling.cluster.directory.faults import Fault, FaultFiles, InjectedFault
from kubeling.cluster.directory.processes import pid_file_content
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports import roles, status
from kubeling.cluster.settings.components import all_components
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override
from kubeling.cluster.supervisor.faults import ProcessFaults

ENV = Env.real()


@pytest.fixture(scope='module')
def planned(tmp_path_factory):
    layout = Layout(tmp_path_factory.mktemp('cluster'), ClusterSettings(stores=3, apis=3, managers=3, nodes=3))
    ClusterPlan(layout, ENV).prepare()
    FaultFiles(layout, ENV).folder.mkdir()
    return layout


@pytest.fixture
def injector(planned):
    for component in all_components(planned):
        planned.pid_file(component.name).write_bytes(pid_file_content(os.getpid()))
    with supervisors.post(planned, 'server-1', ENV):
        made = FaultInjector(planned, ENV)
        yield made
    for injected in made.files.in_force():
        made.files.remove(injected)


@pytest.fixture
def claims(planned, monkeypatch):
    """The term of each member that answers, and the leader that it names."""
    found = {1: (5, 1), 2: (5, 1), 3: (5, 1)}

    @contextlib.asynccontextmanager
    async def client(addresses, *_, **__):
        number = next(n for n in (1, 2, 3) if [planned.address('store', n)] == addresses)
        if number not in found:
            raise StoreError('no answer')
        term, leader = found[number]
        yield AsyncMock(status=AsyncMock(return_value={'member': number, 'term': term, 'leader': leader}))

    monkeypatch.setattr(roles, 'StoreClient', client)
    return found


def suffer(injector, *faults):
    for fault in faults:
        injector.files.add(InjectedFault(f'{fault.victim}-{fault.kind}', fault, None, []))


async def test_a_deposed_leader_that_still_claims_to_lead_has_no_role(injector, claims):
    assert await injector.name_of('store-leader') == 'store-1'
    claims |= {2: (6, 0), 3: (6, 0)}
    assert await roles.store_leader(injector.layout, ENV) is None
    del claims[2]
    claims[3] = (6, 3)
    assert await injector.name_of('store-leader') == 'store-3'


async def test_the_follower_is_the_first_member_that_runs_and_has_no_fault(injector, claims):
    assert await injector.name_of('store-follower') == 'store-2'
    suffer(injector, Fault('freeze', 'server-2'))
    assert await injector.name_of('store-follower') == 'store-3'
    injector.layout.pid_file('store-3').unlink()
    with pytest.raises(ClusterError, match='no component is store-follower'):
        await injector.name_of('store-follower')


async def test_a_signal_can_go_to_the_follower(injector, claims):
    said = await status.kill_component(injector.layout, 'store-follower', 'CONT', ENV)
    assert said == f'store-2 (process {os.getpid()}) got SIGCONT'
    with pytest.raises(ClusterError, match=r'store-9 does not run; there are .*store-follower'):
        await status.kill_component(injector.layout, 'store-9', 'CONT', ENV)


def test_a_frozen_terminal_is_thawed_for_its_stop_and_the_faults_of_others_stay(injector, monkeypatch):
    sent = []
    supervisor = ProcessFaults(injector.layout, ENV, lambda *_: None)
    suffer(injector, Fault('freeze', 'server-2'), Fault('freeze', 'server-3'))
    with monkeypatch.context() as patched:
        patched.setattr(os, 'kill', lambda *call: sent.append(call))
        supervisor.apply({'api-2': 1_000_002})
        supervisor.heal({'api-2': 1_000_002})
    assert sent == [(1_000_002, signal.SIGSTOP), (1_000_002, signal.SIGCONT)]
    assert injector.files.sentences() == ['server-3 is frozen']


async def test_a_role_is_awaited_for_a_limited_time(injector, monkeypatch):
    monkeypatch.setattr(injecting, 'ELECTION_POLL_S', 0)
    monkeypatch.setattr(roles, 'lease_holder', AsyncMock(side_effect=[None, 'manager-1', 'manager-2', None]))
    injector.layout.pid_file('manager-1').unlink()
    assert await injector.name_of('manager-leader') == 'manager-2'
    monkeypatch.setattr(injecting, 'ELECTION_S', -1)
    with pytest.raises(ClusterError, match='no component has become scheduler-leader'):
        await injector.name_of('scheduler-leader')


async def test_upstreams_programs_lead_without_an_election(injector):
    layout = injector.layout.changed(override(control_plane='upstream'))
    layout.pid_file('kube-scheduler-1').write_bytes(pid_file_content(os.getpid()))
    assert await roles.holder(layout, 'scheduler-leader', ENV) == 'kube-scheduler-1'


async def test_one_api_server_that_answers_is_enough_to_read_a_lease(planned, monkeypatch):
    async def get(client, *_):
        if client.server == planned.api_urls()[0]:
            await asyncio.Event().wait()
        if client.server != planned.api_urls()[2]:
            raise ClientError('refused')
        return {'spec': {'holderIdentity': 'manager-2_4f2a'}}

    monkeypatch.setattr(Client, 'get', get)
    assert await roles.lease_holder(planned, 'kube-scheduler', ENV) == 'manager-2'
    monkeypatch.setattr(roles, 'ASK_TIMEOUT_S', 0)
    assert await roles.lease_holder(planned, 'kube-scheduler', ENV) is None


@pytest.mark.parametrize(
    ('who', 'kind', 'selected'),
    [
        (None, None, 'api-1-cut store-1-cut store-1-freeze'),
        ('store-1', None, 'store-1-cut store-1-freeze'),
        (None, 'cut', 'api-1-cut store-1-cut'),
        ('store-leader', 'freeze', 'store-1-freeze'),
        ('node-1', None, ''),
    ],
)
async def test_healing_selects_by_victim_and_by_kind(injector, claims, who, kind, selected):
    suffer(injector, Fault('cut', 'store-1'), Fault('freeze', 'store-1'), Fault('cut', 'api-1', 'store-1'))
    assert [one.uid for one in await injector.select(who, kind)] == selected.split()


@pytest.mark.parametrize('who', ['store-4', 'server-4', 'supervisor', 'clients', '../run/api-1', ''])
async def test_a_name_of_nothing_is_refused_with_the_names_that_exist(injector, who):
    for attempt in (lambda: injector.select(who), lambda: injector.inject(Fault('cut', who))):
        with pytest.raises(ClusterError, match=r'is no component; there are store-1, .*server-3, store-leader'):
            await attempt()


@pytest.mark.parametrize(
    ('fault', 'why'),
    [
        (Fault('slow', 'api-1', sync_s=1), '--sync works on members of the store'),
        (Fault('cut', 'node-1', 'store-1'), 'node-1 has no link to store-1'),
        (Fault('cut', 'server-2'), 'can be frozen or killed'),
        (Fault('kill', 'server-2'), 'server-2 does not run'),
    ],
    ids=str,
)
async def test_a_fault_that_cannot_hold_is_refused_and_leaves_no_file(injector, fault, why):
    with pytest.raises(ClusterError, match=why):
        await injector.inject(fault)
    assert injector.files.in_force() == []


def test_an_external_store_has_no_roles(planned):
    with pytest.raises(ClusterError, match='external store'):
        roles.require_own_store(planned.changed(override(storage='etcd://127.0.0.1:1')), 'store-follower')


async def test_a_terminal_of_an_earlier_release_gets_only_the_faults_that_it_knows(injector, monkeypatch):
    monkeypatch.setattr(injector, '_until_applied', AsyncMock())
    pid_file = injector.layout.pid_file('server-1')
    pid_file.write_text(json.dumps({k: v for k, v in json.loads(pid_file.read_text()).items() if k != 'faults'}))
    for fault in (Fault('cut', 'node-2'), Fault('cut', 'store-1', 'clients'), Fault('kill', 'server-1')):
        with pytest.raises(ClusterError, match='server-1 was started by a release without this fault'):
            await injector.inject(fault)
    for fault in (Fault('cut', 'store-1', 'store-2'), Fault('slow', 'store-1', sync_s=1), Fault('kill', 'api-1')):
        assert (await injector.inject(fault)).fault == fault
