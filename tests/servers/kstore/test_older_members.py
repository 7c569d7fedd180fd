"""Members whose hello shows an older program: the level waits for them, or they are refused."""

from dataclasses import replace

import pytest
from structlog.testing import capture_logs

from kstore.errors import Refused
from kstore.member.histories import HistoryCheck
from kstore.member.member import Member
from kstore.model import Do
from tests.lab.waiting import until


@pytest.fixture
def at_level_1(monkeypatch):
    """The ids of the members that announce level 1."""
    older = set()
    hello = Member.hello

    def with_levels(member, theirs):
        ours = hello(member, replace(theirs, level=1) if theirs.member in older else theirs)
        return replace(ours, level=1) if member.config.id in older else ours

    monkeypatch.setattr(Member, 'hello', with_levels)
    return older


async def until_logged(logs, text):
    await until(lambda: [line for line in logs if text in line.get('err', '')])


async def test_new_commands_wait_until_every_member_has_their_level_and_then_a_lower_one_is_refused(stores, at_level_1):
    long = b'/' + b'k' * 600
    nested = [[Do.TXN, [], [[Do.PUT, b'/nested', b'1']], []]]
    store = await stores(0)
    store.add(1)
    store.add(2)
    at_level_1.add(2)
    await store.start(2, election_ticks=10_000)
    await store.start(1)
    client = await store.client()

    async def refused(member):
        for attempt in (client.put(long, b'1'), client.txn([], nested)):
            with pytest.raises(Refused, match=f'needs level 2 on every member, but member {member} is older$'):
                await attempt

    async def upgrade(member, **options):
        await store.kill(member)
        at_level_1.remove(member)
        await store.start(member, election_ticks=10_000, **options)
        await client.put(b'/short', b'')

    await refused(2)
    at_level_1.add(3)
    await client.member_add(3, store.add(3))
    await store.start(3, join=True)
    await upgrade(2)
    await store.remembered(by=1, of=3)
    await refused(3)  # a learner
    await upgrade(3, join=True)
    await until(client.status, lambda status: status['level'] == 2)
    await client.put(long, b'1')
    await client.txn([], nested)

    at_level_1.add(4)
    await client.member_add(4, store.add(4))
    with capture_logs() as logs:
        await store.start(4, join=True)
        await until_logged(logs, 'member 4 runs a release that cannot read this store')


async def test_a_peer_that_shows_nothing_of_its_history_is_refused_as_too_old(stores, monkeypatch):
    store = await stores(2)
    await store.kill(2)
    monkeypatch.setattr(HistoryCheck, 'answer', lambda self, theirs, ours: ours)
    with capture_logs() as logs:
        await store.start(2)
        await until_logged(logs, 'member 2 runs a release that is too old')
