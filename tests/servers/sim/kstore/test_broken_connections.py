"""The store's guarantees for a client whose connection breaks after each message of an exchange."""

from __future__ import annotations

import asyncio
import itertools

import pytest

from kstore.model import Do, prefix_end
from kstore.mvcc.reading import AnswerLimits
from kstore.mvcc.store import Store
from tests.support.kstore.etcdapi.simulated import simulated


@pytest.fixture
def exchanges(monkeypatch):
    """Run an exchange again and again, with a break after its first message, its second, and so on.

    Each run has a new client, and keys below a prefix of its own. The last run has no break.
    """
    monkeypatch.setattr('kstore.mvcc.encoding.FRAGMENT_BYTES', 1)  # each event is a message
    monkeypatch.setattr(Store.reading, '__defaults__', (AnswerLimits(keys=1),))  # and so is each key of a range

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
