"""The model behind `LocalStore.check` gives the real store's answer to every kind of call."""

import contextlib
import random

import pytest

from kcore import tasks
from kstore.errors import BadRequest, FutureRevision, KeyNotFound
from kstore.model import NO_END, Do, Target
from kubeling.localstore import linear
from kubeling.localstore.history import History, Recording, RecordingClient
from kubeling.localstore.journal import Journal
from kubeling.localstore.model import Versions

KEYS = [b'a', b'b', b'c', b'd', b'e']
VALUES = [b'', b'1', b'2']


class Calls:
    """Random calls of all kinds."""

    def __init__(self, seed: int, lease: int) -> None:
        self.rng = random.Random(seed)
        self.lease = lease
        self.revision = 1

    def span(self):
        return [self.rng.choice(KEYS), self.rng.choice([None, None, NO_END, *KEYS])]

    def past(self):
        return self.rng.choice([0, 0, max(1, self.revision - self.rng.randrange(6))])

    def compares(self):
        rng = self.rng
        operands = [rng.randrange(3), self.past(), self.past(), rng.choice(VALUES), rng.choice([0, self.lease])]
        return [[*self.span(), t, rng.randrange(4), operands[t]] for t in rng.sample(list(Target), rng.randrange(2))]

    def steps(self, depth):
        rng = self.rng
        options = [rng.randrange(3), self.past(), rng.randrange(3), rng.randrange(5), rng.randrange(3)]
        kinds = [
            [Do.PUT, rng.choice(KEYS), rng.choice(VALUES), rng.choice([0, self.lease]), rng.randrange(2)],
            [Do.PUT, rng.choice(KEYS), b'', 0, rng.randrange(8)],
            [Do.DELETE, *self.span(), rng.randrange(2)],
            [Do.RANGE, *self.span(), *options, *(self.past() for _ in range(4))],
            [Do.RANGE, *self.span()],
        ]
        if depth:
            kinds.append([Do.TXN, self.compares(), self.steps(depth - 1), self.steps(depth - 1)])
        return rng.sample(kinds, rng.randrange(4))

    def any(self, client):
        rng = self.rng
        key = rng.choice(KEYS)
        flag = rng.random() < 0.3
        sort = (rng.randrange(5), rng.randrange(3))
        bounds = tuple(self.past() for _ in range(4))
        calls = [
            lambda: client.get(key, revision=self.past(), serializable=flag),
            lambda: client.range(*self.span(), limit=rng.randrange(3), sort=sort, bounds=bounds, keys_only=flag),
            lambda: client.range(*self.span(), revision=self.past(), count_only=flag),
            lambda: client.delete_range(*self.span(), prev_kv=flag),
            lambda: client.delete(key),
            lambda: client.cas(key, self.past(), b'2', lease=rng.choice([0, self.lease])),
            lambda: client.cad(key, self.past()),
            *[lambda: client.put(key, rng.choice(VALUES), lease=rng.choice([0, self.lease]), prev_kv=flag)] * 4,
            *[lambda: client.txn(self.compares(), self.steps(1), self.steps(1))] * 4,
        ]
        return rng.choice(calls)()


@pytest.mark.parametrize('seed', [1])
async def test_the_model_accepts_what_the_store_answers_to_random_calls(stores, env, seed):
    store = await stores(1)
    recording = Recording(History(), Journal(), [])
    following = tasks.start_detached('journal', recording.journal.follow(await store.client(deadline_s=60)))
    async with RecordingClient('c', recording, store.endpoints, env, deadline_s=60) as client:
        calls = Calls(seed, await client.lease_grant(3600))
        for _ in range(1000):
            with contextlib.suppress(BadRequest, KeyNotFound, FutureRevision):
                calls.revision = (await calls.any(client)).revision
        await client.lease_revoke(calls.lease)
        await recording.journal.reach(await client.revision())
    await tasks.stop(following)
    versions = Versions(recording.journal.changes)
    assert versions.revision > 300
    linear.check(recording.history.operations, versions, versions.may_end_a_lease)
