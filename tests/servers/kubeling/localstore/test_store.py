"""How `LocalStore` finds the leader and keeps track of faults. Its members are scripted, and its proxies are real."""

import asyncio
import json
import math
import signal
import subprocess
from contextlib import AsyncExitStack, closing
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace

import pytest

from kcore import tasks
from kcore.env.faulty import SOUND, FaultyLink, SlowDisk, Wire, WireQuality
from kstore.client import StoreClient
from kstore.errors import NoLeader, Timeout, Unreachable
from kubeling.chaos import timeline
from kubeling.localstore import members as members_module
from kubeling.localstore import store as store_module
from kubeling.localstore.member import CLIENTS_CHANGED, Controls
from kubeling.localstore.members import MemberDied
from kubeling.localstore.store import LocalStore
from tests.lab.waiting import until

LED_BY_1 = {1: 1, 2: 1, 3: 1}


class Process:
    def __init__(self, argv):
        flags = dict(word.split('=', 1) for word in argv if word.startswith('--'))
        self.id = int(flags['--id'])
        self.port = int(argv[7])
        self.controls = Controls(Path(argv[5]))
        self.clients = FaultyLink(Wire(), Wire())
        self.routes = {int(port): proxy for port, proxy in json.loads(argv[6]).items()}
        self.code = None
        self.is_frozen = False

    def poll(self):
        return self.code

    wait = poll

    def send_signal(self, number):
        if number == signal.SIGKILL:
            self.code = -number
        if number in {signal.SIGSTOP, signal.SIGCONT}:
            self.is_frozen = number == signal.SIGSTOP
        if number in {signal.SIGCONT, CLIENTS_CHANGED} and not self.is_frozen:
            asyncio.get_running_loop().call_soon(self.controls.apply_to_clients, self.clients)


class Script:
    """The members' processes, and what they answer."""

    def __init__(self):
        self.processes = {}
        self.started = []
        self.leaders = dict(LED_BY_1)
        """The leader that each member names."""
        self.upcoming = {}
        """The leaders that are named after the next read."""
        self.without_quorum = set()

    def start(self, argv, **_):
        process = Process(argv)
        self.processes[process.id] = process
        self.started.append(process.id)
        return process

    def connect(self, endpoints, *_, **__):
        [(_, port)] = endpoints
        return Client(self, next(one.id for one in self.processes.values() if one.port == port))


class Client(AsyncExitStack):
    def __init__(self, script, member):
        super().__init__()
        self.script = script
        self.member = member

    async def status(self):
        process = self.script.processes[self.member]
        if process.code is not None or process.is_frozen:
            raise Unreachable('no response')
        return {'member': self.member, 'leader': self.script.leaders[self.member], 'term': 1}

    async def revision(self):
        await self.status()
        if self.member in self.script.without_quorum:
            raise NoLeader('no quorum')
        self.script.leaders |= self.script.upcoming
        return 1


@pytest.fixture
def script(monkeypatch):
    script = Script()
    monkeypatch.setattr(members_module, 'subprocess', SimpleNamespace(Popen=script.start, DEVNULL=subprocess.DEVNULL))
    monkeypatch.setattr(members_module, 'StoreClient', script.connect)
    for module in (members_module, store_module, timeline):
        monkeypatch.setattr(module, 'POLL_S', 0.002)
    return script


@pytest.fixture
async def store(script):
    async with LocalStore(record=False) as store:
        yield store


async def faults_of(store, script):
    """The faults that the store names when it has no leader."""
    script.without_quorum = {1, 2, 3}
    with pytest.raises(Timeout, match='no member has led with a quorum within 0 s') as raised:
        await store.leader(within_s=0)
    script.without_quorum = set()
    return str(raised.value).split('; ')[1:]


def sync_delay_of(store, member):
    disk = SlowDisk()
    Controls(store.directory / f'controls-{member}').apply_to(disk)
    return disk.sync_delay_s


@pytest.mark.parametrize(
    ('leaders', 'without_quorum', 'upcoming'),
    [
        pytest.param({1: 2, 2: 2, 3: 2}, set(), {}, id='all agree'),
        pytest.param({1: 1, 2: 2, 3: 2}, {1}, {}, id='a former leader is cut off'),
        pytest.param({1: 1, 2: 0, 3: 0}, set(), {1: 2, 2: 2, 3: 2}, id='a leader steps down during the read'),
    ],
)
async def test_the_leader_is_the_member_that_claims_the_role_with_a_quorum(
    store, script, leaders, without_quorum, upcoming
):
    script.leaders = dict(leaders)
    script.without_quorum = without_quorum
    script.upcoming = upcoming
    assert await store.leader() == 2


async def test_faults_last_until_the_healing_which_starts_only_the_killed_members(store, script):
    await store.kill(1)
    await store.kill(1)
    await store.freeze(2)
    await store.cut(3, peer=2, direction='in')
    await store.cut(2)
    assert (script.processes[1].code, script.processes[2].is_frozen) == (-signal.SIGKILL, True)
    assert await faults_of(store, script) == [
        'store-1 is killed',
        'store-2 is frozen',
        'store-3 cannot hear store-2',
        'store-2 is cut off from its peers',
    ]
    await store.heal()
    assert (script.started, script.processes[2].is_frozen) == ([1, 2, 3, 1], False)
    assert await faults_of(store, script) == []


async def test_a_restart_needs_no_quorum_and_ends_only_the_freeze_of_that_member(store, script):
    await store.freeze(2)
    await store.freeze(3)
    await store.cut(2)
    frozen = script.processes[2]
    script.without_quorum = {1, 2, 3}
    await store.restart(2)
    assert (frozen.code, script.started) == (-signal.SIGKILL, [1, 2, 3, 2])
    assert await faults_of(store, script) == ['store-3 is frozen', 'store-2 is cut off from its peers']


async def test_the_timeline_has_the_role_of_each_victim_and_the_end_of_each_fault(store):
    await store.cut(1)
    await store.restart(2)
    strikes = [(strike.case, strike.ended < math.inf) for strike in store._timeline.strikes]
    assert strikes == [('cut, leader', False), ('kill, follower', True)]


async def test_the_healing_waits_until_all_members_follow_one_leader(store, script, monkeypatch):
    rounds = iter([False, False, True])
    monkeypatch.setattr(store._timeline, 'is_whole', lambda: next(rounds))
    await store.heal()
    assert list(rounds) == []


async def test_a_members_syncs_have_the_longest_of_its_own_delays_until_the_healing(store):
    await store.slow(1, sync_s=3)
    await store.slow(2, sync_s=2)
    await store.slow(2, sync_s=1)
    assert [sync_delay_of(store, member) for member in store.members] == [3, 2, 0]
    await store.heal()
    assert [sync_delay_of(store, member) for member in store.members] == [0, 0, 0]


@pytest.mark.parametrize(
    ('amount', 'said'), [({'delay_s': 1}, 'a delay of 1s'), ({'bits_per_s': 2e6}, '2mbit')], ids=['delay', 'bandwidth']
)
async def test_one_link_can_be_slow(store, script, amount, said):
    await store.slow(1, peer=3, direction='out', **amount)
    assert await faults_of(store, script) == [f'store-1 has {said} to store-3']


async def test_a_single_member_can_have_a_slow_disk_but_no_slow_link(script):
    async with LocalStore(1, record=False) as store:
        await store.slow(1, sync_s=1)
        assert sync_delay_of(store, 1) == 1
        with pytest.raises(ValueError, match='store-1 has links only to other members'):
            await store.slow(1, delay_s=1)


@pytest.fixture
async def reached(store):
    """Listens in the members' places, and has the address of each connection that arrives."""
    reached = asyncio.Queue()

    def accept(_, writer):
        reached.put_nowait(writer.get_extra_info('sockname'))
        writer.close()

    async with AsyncExitStack() as stack:
        for host, port in (*store.endpoints, *store._store._inner):
            await stack.enter_async_context(await asyncio.start_server(accept, host, port))
        yield reached


@pytest.mark.parametrize('member', [1, 2, 3])
async def test_the_client_of_a_member_dials_only_that_one(store, reached, member):
    async with store.client(member, deadline_s=60) as client:
        call = asyncio.create_task(client.revision())
        assert {await reached.get(), await reached.get()} == {store.endpoints[member - 1]}
        await tasks.stop(call)


async def test_a_cut_holds_back_the_connections_of_its_link_until_the_healing(store, script, reached):
    _, second, third = store.endpoints
    routes = script.processes[1].routes
    assert routes.keys() == {second[1], third[1]}
    await store.cut(1, peer=2)
    async with AsyncExitStack() as stack:
        for host, port in (second, third):
            _, writer = await asyncio.open_connection(host, routes[port])
            stack.enter_context(closing(writer))
        assert await reached.get() == store._store._inner[2]
        await store.heal()
        assert await reached.get() == store._store._inner[1]


async def test_a_fault_takes_a_name_or_a_role_and_returns_its_victim(store, script):
    script.leaders = {1: 2, 2: 2, 3: 2}
    assert await store.cut('store-leader', peer='store-follower') == 2
    assert await store.slow('store-follower', sync='300ms', delay=0.1, bandwidth='2mbit', peer='store-3') == 1
    assert await store.freeze('store-follower') == 3
    with pytest.raises(ValueError, match='no follower is without a fault; store-2 is cut off from store-1'):
        await store.kill('store-follower')
    assert await store.restart('store-3') == 3
    assert await faults_of(store, script) == [
        'store-2 is cut off from store-1',
        'store-1 has syncs of 300ms and a delay of 100ms and 2mbit to and from store-3',
    ]


async def test_the_faults_of_one_member_or_of_one_kind_can_be_healed(store, script):
    await store.kill(1)
    await store.cut(1)
    await store.cut(2)
    await store.freeze(2)
    await store.freeze(3)
    await store.heal('store-2', fault='cut')
    assert len(await faults_of(store, script)) == 4
    await store.heal(fault='freeze')
    assert await faults_of(store, script) == ['store-1 is killed', 'store-1 is cut off from its peers']
    assert (script.started, script.processes[3].is_frozen) == ([1, 2, 3], False)
    await store.heal(1, fault='kill')
    assert (script.started, await faults_of(store, script)) == ([1, 2, 3, 1], ['store-1 is cut off from its peers'])


async def test_a_fault_with_a_duration_ends_by_itself(store, script):
    await store.kill(1, duration='20ms')
    await store.freeze(2, duration=0.02)
    await store.slow(3, sync=1, duration=timedelta(milliseconds=20))
    await until(lambda: faults_of(store, script), lambda faults: not faults)
    assert (script.started, script.processes[2].is_frozen, sync_delay_of(store, 3)) == ([1, 2, 3, 1], False, 0)
    assert all(strike.ended < math.inf for strike in store._timeline.strikes)


@pytest.mark.parametrize('durations', [(None, 0.01), (60, 0.01), (0.2, None)], ids=str)
async def test_the_end_of_a_fault_leaves_another_of_its_kind_in_force(store, script, durations):
    for duration in durations:
        await store.kill(1, duration=duration)
        await store.freeze(2, duration=duration)
    await until(lambda: faults_of(store, script), lambda faults: len(faults) == 2)
    assert (script.processes[1].code, script.processes[2].is_frozen) == (-signal.SIGKILL, True)


async def test_a_healed_fault_does_not_end_again_when_its_time_is_up(store, script):
    await store.freeze(1, duration=0.05)
    await store.heal()
    [healed] = store._timeline.strikes
    ended = healed.ended
    await store.freeze(2, duration=0.05)
    await until(lambda: faults_of(store, script), lambda faults: not faults)
    assert healed.ended == ended


async def test_only_the_faults_of_its_clients_change_a_members_link_to_them(store, script):
    link = script.processes[1].clients
    await store.cut(1)
    await store.cut(1, peer='clients', direction='out')
    assert [wire.quality for wire in link] == [WireQuality(is_cut=True), SOUND]
    await store.slow(1, delay='1s', peer='clients')
    await store.heal(fault='cut')
    assert [wire.quality for wire in link] == [WireQuality(delay_s=1)] * 2
    assert [strike.kind for strike in store._timeline.strikes] == ['cut', 'cut clients', 'slow clients']


@pytest.mark.parametrize('verb', ['kill', 'freeze'])
async def test_a_member_that_does_not_run_is_cut_from_its_clients_without_a_wait(store, script, verb):
    await getattr(store, verb)(1)
    await store.cut(1, peer='clients')
    await store.heal(fault=verb)
    link = FaultyLink(Wire(), Wire())
    script.processes[1].controls.apply_to_clients(link)
    assert [wire.quality.is_cut for wire in link] == [True, True]


@pytest.mark.parametrize(
    ('mistake', 'cause'),
    [
        (lambda store: store.kill('leader'), 'like store-1. A fault also takes store-leader'),
        (lambda store: store.kill(1, duration='soon'), 'invalid duration "soon"'),
        (lambda store: store.kill(1, duration=-1), 'not negative'),
        (lambda store: store.slow(1, bandwidth='fast'), 'invalid bandwidth'),
        (lambda store: store.heal(fault='crash'), "'freeze' or 'kill', not 'crash'"),
        (lambda store: store.heal('store-4'), "no member 'store-4'"),
    ],
)
async def test_a_refused_fault_changes_nothing(store, script, mistake, cause):
    with pytest.raises(ValueError, match=cause):
        await mistake(store)
    assert (await faults_of(store, script), script.processes[1].code) == ([], None)


async def test_a_wrong_member_or_peer_is_refused_with_its_cause(store):
    with pytest.raises(ValueError, match='store-2 has links only to other members'):
        await store.cut(2, peer=2)
    with pytest.raises(ValueError, match=r'no member 4: they are numbered 1 to 3$'):
        await store.cut(2, peer=4)
    with closing(store.leader()) as not_awaited, pytest.raises(ValueError, match='`await` is missing'):
        await store.kill(not_awaited)


@pytest.mark.parametrize('members', [True, 3.0, '3'])
def test_the_number_of_members_is_an_integer(members):
    with pytest.raises(ValueError, match='1 to 25 members'):
        LocalStore(members)


def test_a_store_does_not_start_again_after_its_end(script):
    store = LocalStore(1, record=False)
    with store as running:
        assert running.leader() == 1
    with pytest.raises(ValueError, match='starts only once'), store:
        pass


async def test_without_a_record_nothing_can_be_checked(store):
    client = store.client(deadline_s=7)
    assert (type(client), client.deadline_s) == (StoreClient, 7)
    with pytest.raises(ValueError, match='record=True'):
        await store.check()


async def test_the_death_of_a_member_ends_the_wait_for_another(script):
    store = await LocalStore(record=False).__aenter__()
    script.without_quorum = {1}
    script.processes[3].code = 1
    with pytest.raises(MemberDied, match='member 3 ended by itself with 1'):
        await store.heal()
    with pytest.raises(MemberDied):
        await store.__aexit__()
