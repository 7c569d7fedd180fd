"""The bounds by which a member shares its time, memory and places among clients."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from kcore.steps import TURN_ROWS, SteppedJob
from kstore.command import COMMAND_BYTES_MAX, Action, Command
from kstore.errors import NoSpace, Overloaded
from kstore.etcdapi.results import CALL_BYTES, RANGE_BYTES, RESULTS_BYTES_MAX, Allowance, estimate
from kstore.member import tickets
from kstore.member.backups import BACKUPS_MAX, STALLED_S, BackupPlaces, Backups
from kstore.member.sharing import Places, ReadTurns
from kstore.member.space import RESERVE_BYTES, Space
from kstore.member.tickets import INFLIGHT_BYTES_MAX, Tickets
from kstore.model import Do, PutFlag
from kstore.wire import WRITE


class Clock:
    now = 0.0

    def monotonic(self):
        return self.now


class Reads:
    """Reads of a chosen cost, and the order in which they began."""

    def __init__(self):
        self.turns = ReadTurns()
        self.begun = []

    def ask(self, client, cost, then=lambda: None):
        def steps():
            yield cost

        def read():
            self.begun.append(client)
            self.turns.advance(SteppedJob(steps()))
            then()

        self.turns.begin(client, read)


@pytest.mark.parametrize(('cost', 'begun'), [(TURN_ROWS - 1, ['a', 'b']), (TURN_ROWS, ['a'])])
async def test_a_read_begins_at_once_only_while_the_iteration_has_work_to_spare(cost, begun):
    reads = Reads()
    reads.ask('a', cost)
    reads.ask('b', 1)
    assert reads.begun == begun
    await asyncio.sleep(0)
    assert reads.begun == ['a', 'b']


@pytest.mark.parametrize(('cost', 'begun'), [(TURN_ROWS - 2, 'abc'), (TURN_ROWS - 1, 'ab')])
async def test_waiting_reads_share_an_iteration_and_each_costs_one_row_more(cost, begun):
    reads = Reads()
    reads.ask('a', TURN_ROWS)
    for client in 'bcd':
        reads.ask(client, cost)
    await asyncio.sleep(0)
    assert ''.join(reads.begun) == begun


async def test_a_read_that_is_asked_for_during_a_turn_does_not_pass_those_that_wait():
    reads = Reads()
    reads.ask('a', TURN_ROWS)
    reads.ask('b', 1, then=lambda: reads.ask('d', 1))
    reads.ask('c', 1)
    await asyncio.sleep(0)
    assert ''.join(reads.begun) == 'abcd'


@pytest.mark.parametrize(
    ('holders', 'free_for'), [('', 'abc'), ('a', 'abc'), ('aa', 'bc'), ('aab', 'bc'), ('aabb', '')]
)
async def test_a_place_is_free_for_a_client_below_its_half_unless_all_are_taken(holders, free_for):
    places = Places(4, 10, 'reads')
    async with contextlib.AsyncExitStack() as stack:
        for client in holders:
            await stack.enter_async_context(places.taken_by(client))
        assert ''.join(filter(places.is_free, 'abc')) == free_for
    assert ''.join(filter(places.is_free, 'abc')) == 'abc'


def test_a_backup_loses_its_place_once_it_has_stalled_and_does_not_regain_it_by_reading():
    clock = Clock()
    places = BackupPlaces(clock)
    ended = []
    stalled, *others = [lambda n=n: ended.append(n) for n in range(BACKUPS_MAX + 2)]
    for reader in (stalled, *others[:-2]):
        places.take(reader)
    clock.now = STALLED_S - 0.01
    with pytest.raises(Overloaded, match=f'more than {BACKUPS_MAX} backups'):
        places.take(others[-2])
    clock.now = STALLED_S
    places.take(others[-2])
    assert ended == [0]
    places.progressed(stalled)
    places.leave(others[0])
    places.take(others[-1])
    assert ended == [0]


async def test_a_backup_whose_client_leaves_during_a_read_is_closed_after_that_read(store):
    reading, may_go_on, closed = asyncio.Event(), asyncio.Event(), asyncio.Event()

    async def snapshot():
        try:
            reading.set()
            await may_go_on.wait()
            yield b'chunk'
        finally:
            closed.set()

    class Client:
        def answer(self, number, result):
            answers.append(result)

    answers = []
    client = Client()
    backups = Backups(SimpleNamespace(store=store, snapshot=snapshot), Clock())
    earlier = asyncio.all_tasks()
    backups.serve(client, 1, 0)
    await reading.wait()
    backups.closed(client)
    asyncio.get_running_loop().call_soon(may_go_on.set)
    await asyncio.gather(*asyncio.all_tasks() - earlier)
    assert (answers, closed.is_set()) == ([], True)


def test_beyond_the_members_limit_each_client_has_room_for_the_bytes_of_one_largest_command(monkeypatch):
    def write(size, client):
        return admitted.open(WRITE, bytes(size), lambda result: None, client=client)

    monkeypatch.setattr(tickets, 'INFLIGHT_BYTES_MAX', 0)
    admitted = Tickets(Clock(), 5.0, lambda: None)
    write(COMMAND_BYTES_MAX - 1, 'a')
    last = write(1, 'a')
    with pytest.raises(Overloaded, match='more than 0 bytes of writes under way'):
        write(1, 'a')
    assert write(1, 'b').charged_to == 'b'
    admitted.finish(last, b'')
    assert write(1, 'a').charged_to == 'a'


@pytest.mark.parametrize(
    ('flags', 'beyond', 'is_admitted'),
    [
        ([PutFlag.RESERVE], RESERVE_BYTES - 1, True),
        ([PutFlag.RESERVE], RESERVE_BYTES, False),
        ([PutFlag.PREV_KV], 0, False),
        ([0], 0, False),
        ([], 0, False),
    ],
)
@pytest.mark.parametrize('is_nested', [False, True])
def test_above_the_quota_only_a_put_that_asks_for_the_reserve_may_use_it(flags, beyond, is_admitted, is_nested):
    space = Space(1_000, 1_000)
    space.flushed(1_000 + beyond)
    put = [Do.PUT, b'a', b'', 0, *flags]
    command = Command(Action.TXN, [[], [[Do.TXN, [], [], [put]] if is_nested else put], []]).encode()
    with contextlib.nullcontext() if is_admitted else pytest.raises(NoSpace, match='of its quota'):
        space.admit(command)


@pytest.mark.parametrize(
    ('op', 'copies'),
    [
        ([Do.PUT, b'a', b''], 0),
        ([Do.PUT, b'a', b'', 0, PutFlag.IGNORE_LEASE], 0),
        ([Do.PUT, b'a', b'', 0, PutFlag.PREV_KV], 1),
        ([Do.PUT, b'absent', b'', 0, PutFlag.PREV_KV], 0),
        ([Do.DELETE, b'a', None, 0], 0),
        ([Do.DELETE, b'a', None, PutFlag.PREV_KV], 1),
        ([Do.RANGE, b'a'], 1),
        ([Do.RANGE, b'a', None], 1),
        ([Do.TXN, [], [[Do.RANGE, b'a']] * 2, [[Do.RANGE, b'a']] * 3], 3),
        ([Do.TXN, [], [[Do.TXN, [], [[Do.RANGE, b'a']] * 2, []]] * 2, []], 4),
    ],
)
def test_the_estimate_of_a_result_counts_each_value_that_it_may_return(store, op, copies):
    store.put(b'a', bytes(1_000), 0, 2, 0)
    assert estimate(store, op) == copies * len(store.current(b'a'))


@pytest.mark.parametrize(('ranges', 'counted'), [(1, 1), (16, 16), (17, 17), (100, 17)])
def test_the_estimate_of_a_transaction_ends_only_beyond_the_limit_of_results(store, ranges, counted):
    assert estimate(store, [Do.TXN, [], [[Do.RANGE, b'a', b'b']] * ranges, []]) == counted * RANGE_BYTES


def test_when_waiting_writes_fill_their_room_only_a_client_without_one_may_add_its_own():
    def write(client, request_bytes=0):
        allowance.take(client, 1, lambda: request_bytes, lambda: started.append(client))

    started = []
    allowance = Allowance()
    allowance.take('large', RESULTS_BYTES_MAX, int, lambda: None)
    write('a', INFLIGHT_BYTES_MAX - 2 * CALL_BYTES)
    write('a')
    with pytest.raises(Overloaded, match='too many writes wait'):
        write('a')
    write('b')
    with pytest.raises(Overloaded, match='too many writes wait'):
        write('b')
    assert started == []
    allowance.give_back(RESULTS_BYTES_MAX)
    assert started == ['a', 'b', 'a']
