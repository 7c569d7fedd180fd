"""The sentences of "One acting manager" in docs/reference/guarantees.md, where each step takes seconds."""

import asyncio
import contextlib
from pathlib import Path
from types import SimpleNamespace

import pytest

from kclient.errors import ClientError
from kcontrol.config import ControlConfig
from kcontrol.manager import Manager
from kcore.meta.gvk import CONFIGMAPS, LEASES
from tests.support.plane import run_virtually

WRITES_END_S = 10
SUCCESSOR_WAITS_S = 15
ATTEMPT_S = 2.4
"""The longest pause between two attempts of a candidate: Kubernetes' retry period, and its jitter."""
NETWORK_S = 0.01
"""Longer than a request travels."""
SLOW_REQUEST = {'delay': 3}
SLOW_RESPONSE = {'delay': 3, 'applied': True}


class Candidate:
    """A manager on a machine of its own. Its work writes each second, and takes `stop_s` to stop."""

    def __init__(self, plane, name, role='controllers', *, stop_s=0):
        self.plane = plane
        self.name = name
        self.stop_s = stop_s
        self.started = []
        self.stopped = []
        self.writes = []
        """When each write of its work has arrived."""
        self.claims = []
        """When each of its attempts to write the Lease has arrived."""
        self.renewals = []
        """When each claim that succeeded has arrived, and when it was stored."""
        self.at_writes(then=lambda: self.writes.append(plane.now_s()))
        self.at_claims(then=lambda: self.claims.append(plane.now_s()))
        self.at_claims(applied=True, then=lambda: self.renewals.append((self.claims[-1], plane.now_s())))
        self.host = plane.host(f'10.0.2.{ord(name)}')
        manager = Manager(ControlConfig(kubeconfig=Path('/unused'), identity=name), self.host.env)
        client = plane.client(f'candidate-{name}', self.host.name)
        run = manager.lead_controllers(client, ()) if role == 'controllers' else manager.lead_scheduler(client)
        self.process = plane.start_on(self.host.name, run)

    def at_writes(self, **fault):
        return self.plane.cluster.faults.add(resource='configmaps', user_agent=f'candidate-{self.name}', **fault)

    def at_claims(self, verb=('create', 'update'), **fault):
        return self.plane.cluster.faults.add(verb=verb, resource='leases', user_agent=f'candidate-{self.name}', **fault)

    async def work(self, client):
        self.started.append(self.plane.now_s())
        try:
            await _write_for_ever(client)
        finally:
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(_write_for_ever(client), self.stop_s)
            self.stopped.append(self.plane.now_s())


async def _write_for_ever(client):
    while True:
        with contextlib.suppress(ClientError):  # only the arrival counts, and this work heeds no refusal
            await client.delete(CONFIGMAPS, 'none', 'default')
        await asyncio.sleep(1)


@pytest.fixture
def play(monkeypatch):
    """Run the decorated scenario. It gets the plane, and a function that starts a `Candidate`."""
    candidates = {}

    def runner(client, _env, config, *_, **__):
        return SimpleNamespace(run=lambda: candidates[config.identity].work(client), stuck=dict)

    monkeypatch.setattr('kcontrol.manager.Runner', runner)
    monkeypatch.setattr('kcontrol.manager.run_scheduler', lambda client, *_, host, **__: candidates[host].work(client))

    def run(scenario):
        async def main(plane):
            def start(name, *role, **options):
                candidates[name] = Candidate(plane, name, *role, **options)
                return candidates[name]

            await scenario(plane, start)

        run_virtually(main)

    return run


def freeze(leader):
    leader.host.pause()
    asyncio.get_running_loop().call_later(12, leader.host.resume)  # before a successor can have the Lease
    leader.at_claims(status=500)


TROUBLES = {
    'renewals fail': lambda leader: leader.at_claims(status=500),
    'renewals hang': lambda leader: leader.at_claims(delay=3600),
    'it shuts down': lambda leader: leader.process.cancel(),
    'it freezes': freeze,
    'it freezes before it repeats a write': lambda leader: leader.at_writes(
        status=429, count=1, then=lambda: asyncio.get_running_loop().call_later(0.5, freeze, leader)
    ),
}


@pytest.mark.parametrize(
    ('role', 'slowness', 'renewals', 'trouble'),
    [
        ('controllers', SLOW_RESPONSE, 1, 'renewals fail'),
        ('controllers', SLOW_RESPONSE, 2, 'renewals hang'),
        ('controllers', SLOW_REQUEST, 2, 'it freezes'),
        ('controllers', {'delay': 0.1}, 2, 'it freezes before it repeats a write'),
        ('scheduler', SLOW_REQUEST, 1, 'renewals hang'),
        ('scheduler', SLOW_REQUEST, 2, 'it shuts down'),
        ('scheduler', SLOW_RESPONSE, 2, 'renewals fail'),
    ],
    ids=str,
)
def test_a_leader_writes_for_10_s_after_it_began_to_renew_and_a_successor_waits_15_s(
    play, role, slowness, renewals, trouble
):
    @play
    async def _(plane, start):
        leader = start('a', role, stop_s=20)
        leader.at_claims(**slowness)
        await plane.until(lambda: leader.renewals)
        successor = start('b', role)
        await plane.until(lambda: len(leader.renewals) == renewals)
        TROUBLES[trouble](leader)
        await plane.until(lambda: successor.started and leader.stopped, within_s=60)
        began, stored = leader.renewals[-1]
        assert leader.writes[-1] - began <= WRITES_END_S + NETWORK_S
        assert SUCCESSOR_WAITS_S <= successor.claims[0] - stored <= SUCCESSOR_WAITS_S + 2 * ATTEMPT_S


def test_a_leader_keeps_its_term_while_renewals_are_slow_or_fail_for_less_than_10_s(play):
    @play
    async def _(plane, start):
        leader = start('a')
        await plane.until(lambda: leader.started)
        rival = start('b')
        for fault in (SLOW_REQUEST, SLOW_RESPONSE, {'status': 500}, {'status': 500, 'applied': True}):
            leader.at_claims(count=3, **fault)
            await asyncio.sleep(12)
        assert (len(leader.started), leader.stopped, rival.started) == (1, [], [])


def test_a_leader_that_shuts_down_hands_over_as_soon_as_its_work_has_stopped(play):
    @play
    async def _(plane, start):
        leader = start('a', stop_s=5)
        await plane.until(lambda: leader.started)
        successor = start('b')
        leader.process.cancel()
        await plane.until(lambda: successor.started and leader.stopped)
        assert 0 < successor.started[0] - leader.stopped[0] <= ATTEMPT_S + NETWORK_S


def test_a_leader_that_shuts_down_leaves_a_lease_alone_that_has_another_holder(play):
    @play
    async def _(plane, start):
        leader = start('a', 'scheduler', stop_s=5)
        await plane.until(lambda: leader.started)
        leader.process.cancel()
        await plane.admin.patch(LEASES, 'kube-scheduler', {'spec': {'holderIdentity': 'b'}}, 'kube-system')
        await plane.until(leader.process.done)
        assert (await plane.admin.get(LEASES, 'kube-scheduler', 'kube-system'))['spec']['holderIdentity'] == 'b'


@pytest.mark.parametrize('lease', [None, {}, {'holderIdentity': 'dead'}], ids=['missing', 'free', 'expired'])
def test_of_two_candidates_whose_claims_are_under_way_together_one_leads(play, lease):
    @play
    async def _(plane, start):
        if lease is not None:
            meta = {'name': 'kube-scheduler', 'namespace': 'kube-system'}
            await plane.admin.create(LEASES, {'metadata': meta, 'spec': lease})
        rivals = [start(name, 'scheduler') for name in 'ab']
        for rival in rivals:
            rival.at_claims(**SLOW_REQUEST)
        await plane.until(lambda: all(rival.claims for rival in rivals))
        await asyncio.sleep(10)
        assert sorted(len(rival.started) for rival in rivals) == [0, 1]


def test_the_controllers_and_the_scheduler_can_lead_in_two_processes(play):
    @play
    async def _(plane, start):
        leaders = start('a', 'controllers'), start('b', 'scheduler')
        await asyncio.sleep(5)
        assert [(len(leader.started), leader.stopped) for leader in leaders] == [(1, []), (1, [])]
