"""One store member beside one of etcd: the server's CPU time, through etcd's protocol and through the native one.

A write's time includes what the server does about it later, such as the flush of its tables.
"""

import asyncio
import contextlib
import itertools
import shutil
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple, Protocol

from bench.breadth.rows import COMMAND_S, USUAL_TARGET, NoPeer, Row, command, cpu_of, sizes
from bench.common import CannotRun, Settings, Target, etcds, kstore
from bench.drivers import ENV
from bench.growth.store_client import each, under, watch_all
from kcore.etcd.client import Client
from kstore.client import StoreClient
from kstore.model import Do, prefix_end

VALUE = bytes(range(250)) * 4
TXN_PUTS = 100
PAGE_KEYS = 500
SINGLES = 1_000
"""The requests of a row that times single ones."""
SETTLE_S = 0.4
"""The pause in which both stores write their tables."""
BULK_TARGET = 1.2
WHOLE_STORE_TARGET = 2.5
ETCDS = "etcd's protocol"
READ = b'/read/'


class Verbs(Protocol):
    """The work that both protocols can do."""

    async def get(self, key: bytes) -> object: ...

    async def put(self, key: bytes) -> object: ...

    async def put_all(self, keys: Sequence[bytes]) -> int:
        """Put keys in one transaction, and return its revision."""

    async def page(self, start: bytes, end: bytes, **options: Any) -> Sequence[Any]: ...

    async def replay(self, prefix: bytes, revision: int, events: int) -> None: ...

    async def delete(self, prefix: bytes) -> int: ...

    async def lease(self) -> None:
        """Grant a lease, and revoke it."""

    async def hash(self) -> object: ...

    async def snapshot(self) -> list[bytes]: ...


class EtcdVerbs:
    def __init__(self, client: Client) -> None:
        self.client = client

    async def get(self, key: bytes) -> object:
        return await self.client.call('KV/Range', key=key)

    async def put(self, key: bytes) -> object:
        return await self.client.call('KV/Put', key=key, value=VALUE)

    async def put_all(self, keys: Sequence[bytes]) -> int:
        puts = [{'request_put': {'key': key, 'value': VALUE}} for key in keys]
        return int((await self.client.call('KV/Txn', success=puts)).header.revision)

    async def page(self, start: bytes, end: bytes, **options: Any) -> Sequence[Any]:
        kvs: Sequence[Any] = (await self.client.call('KV/Range', key=start, range_end=end, **options)).kvs
        return kvs

    async def replay(self, prefix: bytes, revision: int, events: int) -> None:
        (await watch_all(self.client, [under(prefix) | {'start_revision': revision}], events=events)).cancel()

    async def delete(self, prefix: bytes) -> int:
        return int((await self.client.call('KV/DeleteRange', **under(prefix))).deleted)

    async def lease(self) -> None:
        lease = await self.client.call('Lease/LeaseGrant', TTL=60)
        await self.client.call('Lease/LeaseRevoke', ID=lease.ID)

    async def hash(self) -> object:
        return await self.client.call('Maintenance/HashKV')

    async def snapshot(self) -> list[bytes]:
        stream = self.client.stream('Maintenance/Snapshot')
        stream.send()
        return [part.blob async for part in stream]


class NativeVerbs:
    def __init__(self, client: StoreClient) -> None:
        self.client = client

    async def get(self, key: bytes) -> object:
        return await self.client.get(key)

    async def put(self, key: bytes) -> object:
        return await self.client.put(key, VALUE)

    async def put_all(self, keys: Sequence[bytes]) -> int:
        return (await self.client.txn([], [[int(Do.PUT), key, VALUE] for key in keys])).revision

    async def page(self, start: bytes, end: bytes, **options: Any) -> Sequence[Any]:
        return (await self.client.range(start, end, **options)).kvs

    async def replay(self, prefix: bytes, revision: int, events: int) -> None:
        async with self.client.watch(prefix, prefix_end(prefix), revision=revision, prev_kv=False) as batches:
            while events > 0:
                events -= len((await anext(batches)).events)

    async def delete(self, prefix: bytes) -> int:
        return (await self.client.delete_range(prefix, prefix_end(prefix))).deleted

    async def lease(self) -> None:
        await self.client.lease_revoke(await self.client.lease_grant(60))

    async def hash(self) -> object:
        return await self.client.content_hash()

    async def snapshot(self) -> list[bytes]:
        return [chunk async for chunk in self.client.snapshot()]


class Server[V: Verbs](NamedTuple):
    """A member, and a client of it."""

    runner: asyncio.Runner
    pid: int
    verbs: V

    def cpu_s(self, work: Callable[[], Awaitable[object]], times: int = 1, *, writes: bool = False) -> float:
        """The member's CPU time for doing `work` so many times."""

        async def repeated() -> None:
            for _ in range(times):
                await work()
            await asyncio.sleep(SETTLE_S if writes else 0)

        return cpu_of(lambda: self.runner.run(repeated()), [self.pid])


class Input(NamedTuple):
    keys: int
    times: int
    """How often a round repeats a read, so that it lasts long enough to be timed."""

    @property
    def written(self) -> int:
        """The keys that a row writes or deletes, beside those of the store."""
        return min(self.keys, 10_000)


_numbers = itertools.count()


def _keys(prefix: bytes, count: int) -> list[bytes]:
    return [b'%skey-%08d' % (prefix, number) for number in range(count)]


def _new_prefix() -> bytes:
    return b'/written/%08d/' % next(_numbers)


def _expect(found: int, wanted: int) -> None:
    if found != wanted:
        raise CannotRun(f'a store has answered with {found} of {wanted} keys')


async def _fill(verbs: Verbs, prefix: bytes, count: int) -> int:
    """Put keys in transactions, and return the last revision."""
    return max([await verbs.put_all(some) for some in itertools.batched(_keys(prefix, count), TXN_PUTS, strict=False)])


def _range(server: Server[Any], size: Input, **options: Any) -> float:
    async def read() -> None:
        start = READ
        found = 0
        while found < size.keys and (kvs := await server.verbs.page(start, prefix_end(READ), **options)):
            found += len(kvs)
            start = kvs[-1].key + b'\0'
        _expect(found, size.keys)

    return server.cpu_s(read, size.times)


def _replay(server: Server[Any], size: Input) -> float:
    return server.cpu_s(lambda: server.verbs.replay(READ, 1, size.keys), size.times)


def _replay_of_transactions(server: Server[Any], size: Input) -> float:
    prefix = _new_prefix()
    revision = server.runner.run(server.verbs.put_all([b'/before']))
    server.cpu_s(lambda: _fill(server.verbs, prefix, size.written), writes=True)
    return server.cpu_s(lambda: server.verbs.replay(prefix, revision, size.written), size.times)


def _hash(server: Server[Any], size: Input) -> float:
    return server.cpu_s(server.verbs.hash, size.times)


def _snapshot(server: Server[Any], size: Input) -> float:
    return server.cpu_s(server.verbs.snapshot, size.times)


def _transactions(server: Server[Any], size: Input) -> float:
    return server.cpu_s(lambda: _fill(server.verbs, _new_prefix(), size.written), writes=True)


def _delete(server: Server[Any], size: Input) -> float:
    async def delete() -> None:
        _expect(await server.verbs.delete(prefix), size.written)

    prefix = _new_prefix()
    server.cpu_s(lambda: _fill(server.verbs, prefix, size.written), writes=True)
    return server.cpu_s(delete, writes=True)


def _gets(server: Server[Any], size: Input) -> float:
    keys = _keys(READ, size.keys)
    return server.cpu_s(lambda: each(SINGLES, lambda number: server.verbs.get(keys[number * 7 % len(keys)])))


def _puts(server: Server[Any], _: Input) -> float:
    return _put_singly(server, _keys(_new_prefix(), SINGLES))


def _put_singly(server: Server[Any], keys: Sequence[bytes]) -> float:
    return server.cpu_s(lambda: each(len(keys), lambda number: server.verbs.put(keys[number])), writes=True)


def _leases(server: Server[Any], _: Input) -> float:
    return server.cpu_s(lambda: each(SINGLES // 2, lambda _: server.verbs.lease()), writes=True)


def _compaction(server: Server[EtcdVerbs], size: Input) -> float:
    """Write the same keys twice, and time the compaction that follows the second time."""
    prefix = _new_prefix()
    for _ in range(2):
        revision = server.runner.run(_fill(server.verbs, prefix, size.written))
        server.runner.run(asyncio.sleep(SETTLE_S))
        compact = partial(server.verbs.client.call, 'KV/Compact', revision=revision, physical=True)
        used = server.cpu_s(compact, writes=True)
    return used


def _defragmentation(server: Server[EtcdVerbs], _: Input) -> float:
    return server.cpu_s(partial(server.verbs.client.call, 'Maintenance/Defragment'))


def _restore(server: Server[Any], program: Sequence[str | Path]) -> float:
    """The CPU time of the command that makes a data directory from the server's own snapshot."""
    with tempfile.TemporaryDirectory(prefix='bench-') as folder:
        file = Path(folder, 'snapshot')
        file.write_bytes(b''.join(server.runner.run(server.verbs.snapshot())))
        return cpu_of(lambda: command(*program, 'snapshot', 'restore', file, f'--data-dir={folder}/data'), client=True)


Measure = Callable[[Server[Any], Input], float]
READS: dict[str, tuple[Measure, float]] = {
    'a range': (_range, BULK_TARGET),
    'a range of keys only': (partial(_range, keys_only=True), BULK_TARGET),
    f'a range in pages of {PAGE_KEYS}': (partial(_range, limit=PAGE_KEYS), BULK_TARGET),
    'a watch that replays single puts': (_replay, BULK_TARGET),
    'a hash': (_hash, WHOLE_STORE_TARGET),
    'a snapshot': (_snapshot, WHOLE_STORE_TARGET),
    'single gets': (_gets, USUAL_TARGET),
}
WRITES: dict[str, tuple[Measure, float]] = {
    f'transactions of {TXN_PUTS} puts': (_transactions, BULK_TARGET),
    'a watch that replays transactions': (_replay_of_transactions, BULK_TARGET),
    'a deletion of a prefix': (_delete, WHOLE_STORE_TARGET),
    'single puts': (_puts, USUAL_TARGET),
    'leases': (_leases, USUAL_TARGET),
}
UPKEEP: dict[str, tuple[Measure, float]] = {
    'a compaction': (_compaction, USUAL_TARGET),
    'a defragmentation': (_defragmentation, USUAL_TARGET),
}
"""The work that the protocol has no part in."""


def _restorer(programs: Path | None) -> str:
    """etcd's program for restores, which is etcdutl from 3.5 on. Raises NoPeer."""
    found = shutil.which('etcdutl', path=programs) or shutil.which('etcdctl', path=programs)
    if not found:
        raise NoPeer('it needs etcdutl or etcdctl, on the PATH or in the folder of --bin')
    return found


def _rows(ours: dict[str, Server[Any]], etcd: Server[EtcdVerbs], size: Input, peer: str, tool: str) -> Iterator[Row]:
    """The rows of one input. Those that write come last, so that all reads see the same store."""

    def of(work: dict[str, tuple[Measure, float]], servers: dict[str, Server[Any]]) -> Iterator[Row]:
        for (name, (measure, target)), (way, server) in itertools.product(work.items(), servers.items()):
            title = f'{name}, {way}, store of {size.keys:,} keys'
            yield Row(title, partial(measure, server, size), partial(measure, etcd, size), peer, target)

    def restore(server: Server[Any], _: Input) -> float:
        return _restore(server, [tool] if server is etcd else [sys.executable, '-m', 'kstore'])

    yield from of(READS | {'a restore': (restore, WHOLE_STORE_TARGET)} | WRITES, ours)
    yield from of(UPKEEP, {ETCDS: ours[ETCDS]})


@contextlib.contextmanager
def _served(runner: asyncio.Runner, target: Target) -> Iterator[Server[EtcdVerbs]]:
    with contextlib.closing(runner.run(Client.connect(ENV, *target.endpoints[0]))) as client:
        yield Server(runner, target.pids[0], EtcdVerbs(client))


@contextlib.contextmanager
def _served_natively(runner: asyncio.Runner, target: Target) -> Iterator[Server[NativeVerbs]]:
    client = StoreClient(target.endpoints, ENV, deadline_s=COMMAND_S)
    runner.run(client.start())
    try:
        yield Server(runner, target.pids[0], NativeVerbs(client))
    finally:
        runner.run(client.close())


def rows(settings: Settings) -> Iterator[Row]:
    peers = etcds(settings.programs)
    if not peers:
        raise NoPeer('it needs etcd, on the PATH or in the folder of --bin')
    tool = _restorer(settings.programs)
    for size in sizes(settings, Input(1_000, 1 if settings.smoke else 5), Input(30_000, 1)):
        with (
            kstore(1) as member,
            peers[0].start(1) as peer,
            asyncio.Runner() as runner,
            _served(runner, member) as like_etcd,
            _served_natively(runner, member) as native,
            _served(runner, peer) as etcd,
        ):
            for server in (like_etcd, etcd):
                _put_singly(server, _keys(READ, size.keys))
            yield from _rows({ETCDS: like_etcd, 'native': native}, etcd, size, peers[0].name, tool)
