"""No request keeps a member from its heartbeats. The tests count the rows it visits in one event-loop iteration."""

import asyncio
from collections.abc import Awaitable, Iterator
from dataclasses import replace
from typing import Any

import pytest
from structlog.testing import capture_logs

from kcore.etcd import messages as pb
from kstore.engine.memory import MemoryBackend
from kstore.model import Do, RangeQuery, SortOrder, SortTarget
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.ledger import dump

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
        get = MemoryBackend.get
        scan = MemoryBackend.scan

        def counted_get(*arguments: Any) -> bytes | None:
            self._count()
            return get(*arguments)

        def counted_scan(*arguments: Any) -> Iterator[tuple[bytes, bytes]]:
            for row in scan(*arguments):
                self._count()
                yield row

        monkeypatch.setattr(MemoryBackend, 'get', counted_get)
        monkeypatch.setattr(MemoryBackend, 'scan', counted_scan)
        monkeypatch.setattr('kcore.steps.TURN_ROWS', 400)
        monkeypatch.setattr('kstore.etcdapi.deferred.TURN_ROWS', 400)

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
    etcd = await store.etcd()
    native = await store.native()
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
    etcd = await store.etcd()
    native = await store.native()
    await load(etcd)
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


@pytest.mark.parametrize('ending', ['delete', 'txn', 'revoke', 'expiry'])
@simulated()
async def test_a_long_write_and_its_events_leave_room_for_other_work(store, monkeypatch, ending):
    monkeypatch.setattr('kstore.mvcc.encoding.FRAGMENT_BYTES', 10_000)
    etcd = await store.etcd()
    native = await store.native()
    await etcd.call('Lease/LeaseGrant', ID=1, TTL=10)
    await load(etcd, lease=1)
    watch = etcd.stream('Watch/Watch')
    watch.send(create_request=ALL | {'prev_kv': True})
    await watch.read()
    turns = Turns(monkeypatch)

    async def delete_all() -> pb.WatchResponse:
        if ending == 'delete':
            await etcd.call('KV/DeleteRange', **ALL)
        elif ending == 'txn':
            await native.txn([], [[Do.PUT, b'a', b''], [Do.RANGE, b'k', b'l']])
            await etcd.call('KV/Txn', compare=[ALL | {'version': 1}], success=[{'request_delete_range': ALL}])
        elif ending == 'revoke':
            await etcd.call('Lease/LeaseRevoke', ID=1)
        return await watch.read()

    keys = [b'k/%05d' % n for n in range(KEYS)]
    async with native.watch(keys[5], keys[-5], prev_kv=True) as batches:
        response = await turns.of(ending, delete_all())
        assert [event.prev_kv.key for event in response.events] == keys
        assert [event.prev.key for event in (await anext(batches)).events] == keys[5:-5]
    assert turns.too_long == {}


def slow_down(member) -> None:
    """Let a deletion of all keys take many election timeouts."""
    member.node.config = replace(member.node.config, apply_pause_s=0.1)
    member.fsm.rows_per_iteration = 400


async def begin_deletion(member, etcd) -> asyncio.Task[pb.DeleteRangeResponse]:
    deletion = asyncio.create_task(etcd.call('KV/DeleteRange', **ALL))
    await asyncio.sleep(0.5)
    assert member.fsm.is_paused
    return deletion


@simulated(3, request_timeout_s=30)
async def test_during_a_long_write_the_leader_stays_and_no_reader_sees_a_part_of_it(store):
    etcd = await store.etcd()
    await load(etcd)
    term = store.member.node.term
    for machine in store.machines:
        slow_down(machine.member)
    deletion = await begin_deletion(store.member, etcd)
    assert (await etcd.call('KV/Range', **ONE, serializable=True)).count == KEYS
    watch = etcd.stream('Watch/Watch')
    watch.send(create_request=ALL)
    await watch.read()
    assert (await etcd.call('KV/Range', **ONE)).count == 0
    assert (await deletion).deleted == len((await watch.read()).events) == KEYS
    assert {machine.member.node.term for machine in store.machines} == {term}


@pytest.mark.parametrize('slow_one', ['sender', 'receiver'])
@simulated(3, request_timeout_s=30)
async def test_a_snapshot_waits_for_a_long_write(store, slow_one):
    etcd = await store.etcd()
    await load(etcd)
    behind = store.follower

    async def fall_behind() -> None:
        store.isolate(behind)
        for _ in range(30):
            await etcd.call('KV/Put', key=b'a')
        await asyncio.sleep(1)
        assert store.member.node.status().first > behind.member.node.status().last + 1
        store.world.net.break_connections(behind.host.name)  # they still hold the entries

    if slow_one == 'sender':
        await fall_behind()
    slow = store.member if slow_one == 'sender' else behind.member
    slow_down(slow)
    slow.fsm.rows_per_iteration = 150
    deletion = await begin_deletion(slow, etcd)
    if slow_one == 'receiver':
        await fall_behind()
    store.world.net.heal()
    await deletion
    await asyncio.sleep(12)
    await store.bury()
    assert dump(behind.member.fsm) == dump(store.member.fsm)
