"""A slow reader of a snapshot or a backup never stops a member's writes."""

from __future__ import annotations

import errno
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from kcore.env import is_full
from kstore.engine import disk
from kstore.engine.layers import Engine, Table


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
