"""Flushes, snapshots and their slow readers never stop a member's other work."""

import asyncio
import errno
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kcore.env import is_full
from kstore.engine import disk, rows
from kstore.engine.layers import Engine, Table
from kstore.state.fsm import StoreFsm


@pytest.fixture(autouse=True)
def _small_map(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk, 'MAP_BYTES_MIN', 4 << 20)


@pytest.fixture
def engine(tmp_path: Path) -> Iterator[Engine]:
    engine = Engine(disk.LmdbBackend(tmp_path))
    yield engine
    engine.close()


async def rewrite(engine: Engine, times: int) -> None:
    """Replace 256 KiB of live data in each flush."""
    for _ in range(times):
        index = engine.durable_index + 1
        for key in (b'a', b'b', b'c', b'd'):
            engine.put(Table.KEYS, key, bytes([index]) * 65_536)
        await engine.flush(index)


async def test_a_read_view_is_revoked_only_when_writes_fill_the_map_and_the_next_view_has_more_room(engine: Engine):
    await rewrite(engine, 1)
    view = engine.view()
    records = view.scan(Table.KEYS)
    await rewrite(engine, 10)
    assert next(records)[1][0] == 1
    await rewrite(engine, 10)
    for scan in (records, view.scan(Table.LOG)):
        with pytest.raises(OSError, match=r'read so slowly .* 4 MiB'):
            list(scan)
    view = engine.view()
    await rewrite(engine, 20)
    assert [value[0] for _, value in view.scan(Table.KEYS)] == [21] * 4


async def test_many_followers_can_get_snapshots_at_once(engine: Engine):
    await rewrite(engine, 1)
    views = [engine.view() for _ in range(50)]
    await rewrite(engine, 1)
    assert {len(list(view.scan(Table.KEYS))) for view in views} == {4}


async def test_a_lack_of_address_space_counts_as_a_full_disk(engine: Engine, monkeypatch: pytest.MonkeyPatch):
    def refuse(*_: Any, **__: Any) -> None:
        raise OSError(errno.ENOMEM, 'Cannot allocate memory')

    engine.put(Table.KEYS, b'large', bytes(5 << 20))
    with monkeypatch.context() as patch:
        patch.setattr('mmap.mmap', refuse)
        with pytest.raises(OSError, match='no address space', check=is_full):
            await engine.flush(1)
    await engine.flush(1)
    assert engine.backend.get(Table.KEYS, b'large') == bytes(5 << 20)


async def turns_of(work) -> int:
    task = asyncio.ensure_future(work)
    turns = 0
    while not task.done():
        await asyncio.sleep(0)
        turns += 1
    await task
    return turns


async def test_large_values_are_flushed_and_verified_in_slices(engine: Engine, monkeypatch):
    sizes = []
    change = rows.change

    def counted(txn, db, records):
        records = list(records)
        sizes.append(len(records))
        return change(txn, db, records)

    monkeypatch.setattr(rows, 'change', counted)
    for number in range(20):
        engine.put(Table.LOG, b'%d' % number, bytes(1 << 20))
    await engine.flush(1)
    assert max(sizes) <= 2
    assert await turns_of(engine.backend.scrub()) >= 5


async def test_a_snapshot_of_small_rows_is_made_in_slices(engine: Engine):
    for number in range(8_000):
        engine.put(Table.KEYS, b'%08d' % number, bytes(42))

    async def read():
        return [chunk async for chunk in StoreFsm(engine).snapshot()]

    assert await turns_of(read()) >= 4
