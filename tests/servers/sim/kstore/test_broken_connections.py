"""The store's guarantees for a client whose connection breaks after each message of an exchange."""

import asyncio
import itertools

import pytest

from kstore.client import StoreClient
from kstore.model import Do, prefix_end
from kstore.mvcc.reading import AnswerLimits
from kstore.mvcc.store import Store
from tests.lab.waiting import until
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT


@pytest.fixture
def exchanges(monkeypatch):
    """Run an exchange again and again, with a break after its first message, its second, and so on.

    Each run has a new client, and keys below a prefix of its own. The last run has no break.
    """
    monkeypatch.setattr('kstore.mvcc.encoding.FRAGMENT_BYTES', 1)  # each event is a message
    monkeypatch.setattr('kstore.member.ranges.ANSWER', AnswerLimits(keys=1))  # and so is each key of a range
    monkeypatch.setattr(Store.reading, '__defaults__', (AnswerLimits(keys=1),))  # also in a transaction

    async def run(exchange, store):
        for messages in itertools.count(1):
            async with store.client() as client:
                await client.put(b'session', b'')
                passed = _break_after(messages, client._connector.link)
                await exchange(client, b'%d/' % messages)
            if len(passed) < messages:
                return len(passed)

    return run


def _break_after(count: int, link) -> list:
    """Let so many messages pass, and lose the others with the connection. Returns the list of those that passed."""
    passed = []
    deliver = link._on_message

    def on_message(message):
        if len(passed) < count:
            passed.append(message)
            deliver(message)
        if len(passed) == count:
            link._transport.abort()

    link._on_message = on_message
    return passed


async def put_three(client, prefix: bytes) -> list[tuple[bytes, int]]:
    """Write three keys at one revision. Returns each with that revision."""
    keys = [prefix + letter for letter in (b'a', b'b', b'c')]
    reply = await client.txn([], [(Do.PUT, key, b'') for key in keys])
    return [(key, reply.revision) for key in keys]


@simulated()
async def test_watches_get_each_revision_once_whole_and_in_order(store, exchanges):
    writer = await store.native()

    async def exchange(client, prefix):
        past = await put_three(writer, prefix)
        end = prefix_end(prefix)
        async with client.watch(prefix, end, revision=past[0][1]) as from_past, client.watch(prefix, end) as from_now:
            later = []
            for _ in range(2):
                later.append(await put_three(writer, prefix))
                await asyncio.sleep(0.1)  # so that the revisions are not sent as one batch
            for stream, revisions in ((from_past, [past, *later]), (from_now, later)):
                heard = []
                while len(heard) < 3 * len(revisions):
                    heard += [(event.kv.key, event.kv.mod_revision) for event in (await anext(stream)).events]
                    assert len(heard) % 3 == 0, prefix
                assert heard == [*itertools.chain(*revisions)], prefix

    assert await exchanges(exchange, store) >= 9


@simulated()
async def test_writes_that_are_under_way_together_are_each_applied_once_and_get_their_own_reply(store, exchanges):
    async def exchange(client, prefix):
        replies = await asyncio.gather(*(client.cas(prefix + b'%d' % n, 0, b'') for n in range(4)))
        stored = (await client.range(prefix, prefix_end(prefix))).kvs
        assert [(True, kv.mod_revision) for kv in stored] == [(reply.succeeded, reply.revision) for reply in replies]

    assert await exchanges(exchange, store) >= 4


@simulated()
async def test_a_range_in_several_pieces_shows_one_revision(store, exchanges):
    writer = await store.native()

    async def exchange(client, prefix):
        await put_three(writer, prefix)
        reading = asyncio.ensure_future(client.range(prefix, prefix_end(prefix)))
        while not reading.done():
            await put_three(writer, prefix)
        reply = reading.result()
        assert [kv.mod_revision for kv in reply.kvs] == [reply.revision] * 3, prefix

    assert await exchanges(exchange, store) >= 3


@simulated(3)
async def test_a_write_of_etcds_api_that_a_member_repeats_after_a_failover_is_applied_once(store):
    leader = store.leader()
    follower = store.follower
    etcd = await store.etcd(follower)
    await etcd.call('KV/Put', key=b'session')
    store.world.net.cut(leader.host.name, follower.host.name, both=False)
    writing = asyncio.ensure_future(etcd.call('KV/Put', key=b'k'))
    await until(lambda: leader.member.store.place(b'k'), every_s=0.01)
    await store.kill(leader)
    await writing
    assert [kv.version for kv in (await etcd.call('KV/Range', key=b'k')).kvs] == [1]


@simulated(3)
async def test_a_watch_skips_no_event_when_its_member_catches_up_by_a_snapshot(store):
    follower = store.follower
    env = store.world.host('watcher').env
    async with StoreClient([(follower.host.name, PORT)], env) as client, client.watch(b'k', None) as stream:
        store.isolate(follower)
        store.world.net.break_connections(store.leader().host.name)
        writer = await store.etcd()
        # These are more writes than the leader keeps in its log.
        written = [(await writer.call('KV/Put', key=b'k')).header.revision for _ in range(40)]
        await asyncio.sleep(1)
        store.world.net.heal()
        heard = []
        while len(heard) < len(written):
            heard += [event.kv.mod_revision for event in (await anext(stream)).events]
    assert heard == written


@simulated(3)
async def test_an_etcd_watch_keeps_its_start_revision_when_its_member_catches_up_by_a_snapshot(store):
    follower = store.follower
    writer = await store.etcd()
    reader = await store.etcd(follower)

    async def write(times):
        return [(await writer.call('KV/Put', key=b'k')).header.revision for _ in range(times)]

    past, _, present = await write(3)
    await reader.call('KV/Range', key=b'k')  # a read waits until the follower has these writes
    # The snapshot has the next 40 writes, which are more than the leader keeps in its log.
    starts = [past, present, present + 1, present + 20, present + 40, present + 41, present + 43]
    streams = [reader.stream('Watch/Watch') for _ in starts]
    for stream, start in zip(streams, starts, strict=True):
        stream.send(create_request={'key': b'k', 'start_revision': start})
        assert (await stream.read()).created
    store.isolate(follower)
    store.world.net.break_connections(store.leader().host.name)
    writer = await store.etcd()
    await write(40)
    await asyncio.sleep(1)
    store.world.net.heal()
    await until(lambda: follower.member.store.revision == present + 40)
    *_, last = await write(4)
    for stream, start in zip(streams, starts, strict=True):
        heard = []
        while last not in heard:
            heard += [event.kv.mod_revision for event in (await stream.read()).events]
        assert heard == list(range(start, last + 1))
