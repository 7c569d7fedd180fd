"""A write in steps is atomic, and gives the same result wherever it pauses and whatever happens in its pauses."""

import asyncio
import contextlib
import copy
import errno
import random
from pathlib import Path
from typing import Any

import pytest

from kstore.command import Action, Command
from kstore.engine.disk import LmdbBackend
from kstore.engine.draft import Draft
from kstore.engine.layers import Engine, Table
from kstore.engine.memory import MemoryBackend, SimulatedDisk
from kstore.model import NO_END, Do, RangeQuery, Relation, Target
from kstore.raft.messages import Entry, EntryKind
from kstore.state.fsm import StoreFsm
from tests.support.sim.kstore.ledger import dump

KEYS = sorted([b'%02d' % n for n in range(24)] + [b'15' + bytes(600)])
LEASES = (7, -1)
EVERYTHING = RangeQuery(b'\0', NO_END)


@pytest.fixture(autouse=True)
def _small_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('kstore.mvcc.store.BATCH_ROWS', 3)
    monkeypatch.setattr('kstore.mvcc.walk.BATCH_ROWS', 3)
    monkeypatch.setattr('kstore.mvcc.store.COMPACT_STEP_RECORDS', 4)
    monkeypatch.setattr('kstore.engine.draft.DRAFT_LAYER_RECORDS', 7)
    monkeypatch.setattr('kstore.engine.layers.LAYER_RECORDS_MAX', 4)
    monkeypatch.setattr('kstore.mvcc.txn.BATCH_ROWS', 2)


def draw(rng: random.Random, revision: int) -> tuple[Action, list[Any]]:
    def span() -> list[bytes]:
        return sorted(rng.sample(KEYS, 2))

    lease = rng.choice(LEASES)
    puts = [[Do.PUT, key, b'v', rng.choice([0, lease])] for key in rng.sample(KEYS, 12)]
    read = [Do.RANGE, b'\0', NO_END]
    compare = [*span(), Target.VERSION, Relation.LESS, 3]
    deletions = [[Do.DELETE, *span(), 1], read, [Do.DELETE, *span(), 0], read]
    choices = [
        *[(Action.GRANT, [lease, 10]), (Action.TXN, [[], [*puts, read], []])] * 3,
        (Action.TXN, [[compare], deletions, [read]]),
        (Action.DELETE, [*span(), 1]),
        (Action.REVOKE, [lease]),
        (Action.EXPIRE, [LEASES]),
        (Action.COMPACT, [revision]),
    ]
    return rng.choice(choices)


def start(image: SimulatedDisk, rows_per_iteration: int | None) -> StoreFsm:
    fsm = StoreFsm(Engine(MemoryBackend(image)))
    fsm.raise_level()
    fsm.rows_per_iteration = rows_per_iteration
    return fsm


async def test_flushes_sweeps_and_crashes_in_the_pauses_change_nothing():
    rng = random.Random(1)
    image = SimulatedDisk()
    steady = start(SimulatedDisk(), None)
    paused = start(image, 9)
    pauses = 0
    for index in range(1, 160):
        command = Command(*draw(rng, steady.store.revision), client=1 + index // 9, sequence=index, acked=index - 1)
        entries = [Entry(1, index, EntryKind.NORMAL, command.encode())]
        before = steady.store.range(EVERYTHING)
        while not (results := paused.apply(entries)):
            pauses += 1
            assert paused.store.range(EVERYTHING) == before, command
            paused.store.sweep()
            image.error = rng.choice([None, OSError(errno.ENOSPC, 'full')])
            if rng.random() < 0.2:
                with contextlib.suppress(OSError):
                    await paused.flush()
                if image.error is None and rng.random() < 0.3:
                    image = copy.deepcopy(image)
                    paused = start(image, 9)
        assert results == steady.apply(entries), command
        assert dump(paused) == dump(steady), command
    assert pauses > 200


async def test_a_draft_that_is_committed_during_a_flush_is_written_by_the_next(tmp_path: Path):
    def write(value: bytes) -> None:
        draft = Draft(engine)
        for key in KEYS[:14]:
            draft.put(Table.KEYS, key, value)
        draft.commit()

    def stored() -> list[bytes]:
        return [value for _, value in engine.backend.scan(Table.KEYS, b'', None)]

    with contextlib.closing(Engine(LmdbBackend(tmp_path))) as engine:
        engine.put(Table.KEYS, KEYS[0], b'first')
        write(b'second')
        asyncio.get_running_loop().call_soon(write, b'third')
        await engine.flush(1)
        assert stored() == [b'second'] * 14
        assert engine.get(Table.KEYS, KEYS[0]) == b'third'
        assert engine.dirty
        await engine.flush(2)
        assert stored() == [b'third'] * 14
        assert not engine.pending_bytes
