"""A running member ends a backup that has stalled."""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from kcore.env import Env
from kstore.engine import disk
from kstore.errors import Refused
from kstore.ops import backup
from tests.support.kstore.fixtures import flushed


@pytest.fixture(autouse=True)
def _small_map(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disk, 'MAP_BYTES_MIN', 4 << 20)


async def test_a_stalled_backup_fails_with_the_reason_and_the_member_goes_on(stores: Any, env: Env, tmp_path: Path):
    client = await (await stores(1, flush_ms=10)).client()

    async def write(count: int) -> None:
        for n in range(count):
            await client.put(b'/%d' % n, bytes(600_000))
        await flushed(client)

    async def stalled() -> AsyncIterator[bytes]:
        chunks = client.snapshot()
        yield await anext(chunks)
        await write(30)
        async for chunk in chunks:
            yield chunk

    await write(2)
    with pytest.raises(Refused, match='read so slowly'):
        await backup.save(stalled(), tmp_path / 'backup', env)
    assert not list(tmp_path.glob('backup*'))
    await backup.save(client.snapshot(), tmp_path / 'backup', env)
    assert backup.summarize(tmp_path / 'backup').keys == 30
