"""No read keeps a member from its heartbeats. The tests count the rows that it visits in one event-loop iteration."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Iterator
from typing import Any

import pytest
from structlog.testing import capture_logs

from kcore.etcd import messages as pb
from kstore.engine.memory import MemoryBackend
from kstore.model import RangeQuery, SortOrder, SortTarget
from tests.kstore.door.simulated import simulated

KEYS = 2_560
ROWS_MAX = 1_500
ALL = {'key': b'k', 'range_end': b'l'}
ONE = ALL | {'limit': 1}
PUT = {'request_put': {'key': b'a'}}


class Turns:
    """Counts the rows that are read from the backends."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._rows = self._most = 0
        self.too_long: dict[str, int] = {}
        get, scan = MemoryBackend.get, MemoryBackend.scan

        def counted_get(*arguments: Any) -> bytes | None:
            self._count()
            return get(*arguments)

        def counted_scan(*arguments: Any) -> Iterator[tuple[bytes, bytes]]:
            for row in scan(*arguments):
                self._count()
                yield row

        monkeypatch.setattr(MemoryBackend, 'get', counted_get)
        monkeypatch.setattr(MemoryBackend, 'scan', counted_scan)
        monkeypatch.setattr('kstore.mvcc.steps.TURN_ROWS', 400)
        monkeypatch.setattr('kstore.door.deferred.TURN_ROWS', 400)

    def _count(self) -> None:
        if not self._rows:
            asyncio.get_running_loop().call_soon(setattr, self, '_rows', 0)
        self._rows += 1
        self._most = max(self._most, self._rows)

    async def of(self, name: str, request: Awaitable[Any]) -> Any:
        self._most = 0
        answer = await request
        if self._most > ROWS_MAX:
            self.too_long[name] = self._most
        return answer


async def load(etcd, lease: int = 0) -> int:
    """Put the keys, wait until they are in the backend, and return the revision."""
    for first in range(0, KEYS, 128):
        puts = [{'key': b'k/%05d' % n, 'value': b'%d' % (n % 7), 'lease': lease} for n in range(first, first + 128)]
        done = await etcd.call('KV/Txn', success=[{'request_put': put} for put in puts])
    await asyncio.sleep(2)
    return done.header.revision


@simulated()
async def test_a_long_read_leaves_room_for_other_work(store, monkeypatch):
    etcd, native = await store.etcd(), await store.native()
    await etcd.call('Lease/LeaseGrant', ID=1, TTL=1000)
    revision = await load(etcd, lease=1)
    turns = Turns(monkeypatch)
    for query in [
        ALL,
        ONE,
        ALL | {'count_only': True},
        ONE | {'sort_order': pb.RangeRequest.DESCEND, 'keys_only': True},
        ONE | {'sort_target': pb.RangeRequest.VALUE},
        ALL | {'sort_target': pb.RangeRequest.MOD},
        ONE | {'min_mod_revision': revision},
        ONE | {'revision': revision},
    ]:
        read = {'request_range': query}
        found = await turns.of(f'range {query}', etcd.call('KV/Range', **query))
        assert found.count == KEYS
        for steps in ([read], [PUT, read]):
            done = await turns.of(f'txn {steps}', etcd.call('KV/Txn', success=steps))
            assert list(done.responses[-1].response_range.kvs) == list(found.kvs)
    compare = ALL | {'target': pb.Compare.VERSION, 'version': 1}
    assert (await turns.of('compare', etcd.call('KV/Txn', compare=[compare]))).succeeded
    for options in [{}, {'count_only': True}, {'limit': 1, 'sort': (SortTarget.KEY, SortOrder.DESCEND)}]:
        assert (await turns.of(f'native {options}', native.range(b'k', b'l', **options))).count == KEYS
    assert (await turns.of('leader', etcd.call('Election/Leader', name=b'k'))).kv.key == b'k/00000'
    assert len((await turns.of('lease', etcd.call('Lease/LeaseTimeToLive', ID=1, keys=True))).keys) == KEYS
    assert turns.too_long == {}


@simulated()
async def test_a_large_deletion_does_not_slow_down_those_who_read_past_it(store, monkeypatch):
    etcd, native = await store.etcd(), await store.native()
    await load(etcd)
    monkeypatch.setattr('kstore.state.fsm.LARGE_WRITE_KEYS', KEYS - 1)
    with capture_logs() as logs:
        deleted = (await etcd.call('KV/DeleteRange', **ALL)).header.revision
    assert [entry['keys'] for entry in logs if 'many keys' in entry['event']] == [KEYS], logs
    await etcd.call('KV/Put', key=b'z')
    await etcd.call('KV/Put', key=b'z')
    await asyncio.sleep(2)
    turns = Turns(monkeypatch)

    async def native_events(key: bytes, end: bytes | None) -> int:
        async with native.watch(key, end, revision=deleted) as batches:
            return len((await anext(batches)).events)

    async def etcd_events(**keys: bytes) -> int:
        watch = etcd.stream('Watch/Watch')
        watch.send(create_request=keys | {'start_revision': deleted})
        await watch.read()
        return len((await watch.read()).events)

    store.member.hub.history_records = 400
    assert await turns.of('native watch', native_events(b'k', b'l')) == KEYS
    assert await turns.of('native watch of another key', native_events(b'z', None)) == 2
    assert await turns.of('watch', etcd_events(**ALL)) == KEYS
    assert await turns.of('watch of another key', etcd_events(key=b'z')) == 2
    assert not (await turns.of('old range', etcd.call('KV/Range', **ONE, revision=deleted))).count
    await turns.of('hash', native.content_hash(deleted))
    await turns.of("etcd's hash", etcd.call('Maintenance/HashKV', revision=deleted))
    await turns.of('compaction', etcd.call('KV/Compact', revision=deleted + 1, physical=True))
    assert turns.too_long == {}
    await asyncio.sleep(2)
    assert [change.key for change in store.member.store.history(0, deleted + 3)] == [b'z', b'z']
    assert not store.member.store.range(RangeQuery(b'k', b'l', revision=deleted + 1)).total
