"""The changes that `scripts/chaos` learns from a watch."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from kstore.errors import Compacted, StoreError, Timeout
from kstore.model import KeyValue
from scripts.chaos_runs import journal as journal_module
from scripts.chaos_runs.journal import Journal

ONE = KeyValue(b'a', b'1', 2, 2, 1, 0)


def client_with_revision_2(error=None):
    """A client whose watch reports one write, and then ends."""

    async def batches():
        yield SimpleNamespace(revision=2, events=[SimpleNamespace(type='put', kv=ONE)])
        if error:
            raise error

    @asynccontextmanager
    async def watch(*_, **__):
        yield batches()

    return SimpleNamespace(watch=watch)


async def test_a_revision_is_reached_when_its_changes_are_noted():
    journal = Journal()

    async def changes_at_2():
        await journal.reach(2)
        return dict(journal.changes)

    changes, _ = await asyncio.gather(changes_at_2(), journal.follow(client_with_revision_2()))
    assert changes == {2: {b'a': ONE}}


@pytest.mark.parametrize(
    ('failure', 'error', 'text'),
    [
        (Compacted('too old'), StoreError, 'the changes after revision 2 were not recorded: too old'),
        (None, Timeout, 'the store is at revision 3, but its watch has stopped at 2'),
    ],
)
async def test_a_revision_beyond_the_end_of_the_watch_fails_with_the_cause(monkeypatch, failure, error, text):
    monkeypatch.setattr(journal_module, 'POLL_S', 1e-9)
    monkeypatch.setattr(journal_module, 'HEAL_S', 1e-8)
    journal = Journal()
    await journal.follow(client_with_revision_2(failure))
    await journal.reach(2)
    with pytest.raises(error, match=text):
        await journal.reach(3)
