"""Growth of what one store member does: many keys, large values, leases, watchers and users."""

import asyncio
import contextlib
import functools
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass

from bench.common import VALUE, Target, kstore
from bench.drivers import ENV
from bench.figures import Figures
from bench.growth import Case, holds
from bench.growth.store_client import connected, each, fill, passing_watch, under, watch_all
from kcore.etcd import messages as pb
from kcore.etcd.client import Client
from kstore.client import StoreClient
from kstore.model import prefix_end
from tests.lab.usage import cpu_s
from tests.lab.waiting import until

LARGE_VALUE = bytes(range(256)) * 4_000
LEASE_S = 3_600
WRITES_OF_A_PREFIX = 3
WATCHES_OF_A_CONNECTION = 10_000


@dataclass(frozen=True)
class Run:
    """One case at one size, on a fresh member with a client of each protocol."""

    target: Target
    etcd: Client
    native: StoreClient
    figures: Figures

    @contextlib.asynccontextmanager
    async def phase(self, name: str) -> AsyncIterator[None]:
        """Add the CPU time and the longest hold of the block, under its name."""
        [pid] = self.target.pids
        with holds.longest(self.figures, pid, name=f'{name}_held_ms'):
            before = cpu_s(pid)
            yield
            self.figures.add(**{f'{name}_cpu_s': cpu_s(pid) - before})

    async def small(self, operation: Callable[[int], Awaitable[object]], name: str = 'small_ms') -> None:
        await self.status_is(lambda status: status['durable_index'] == status['applied_index'], 'the flush')
        await holds.small_operation(self.figures, operation, *self.target.pids, repeats=200, name=name)

    async def status_is(self, wanted: Callable[[dict[str, int]], bool], what: str) -> None:
        async def holds_now() -> bool:
            return wanted(await self.native.status())

        await until(holds_now, within_s=120, every_s=0.02, what=what)


def _measured(job: Callable[[Run, int], Awaitable[None]], size: int) -> Figures:
    async def measure(target: Target) -> Figures:
        async with connected(target) as etcd, StoreClient(target.endpoints, ENV, deadline_s=60) as native:
            run = Run(target, etcd, native, Figures())
            await job(run, size)
            return run.figures

    with kstore(1) as target:
        return asyncio.run(measure(target))


async def _put_and_get(run: Run, number: int) -> None:
    key = b'/keys/%08d/small' % number
    await run.etcd.call('KV/Put', key=key, value=VALUE)
    await run.etcd.call('KV/Range', key=key)


async def _copy_and_hash(run: Run) -> None:
    """Take a snapshot and a hash in each protocol."""
    async with run.phase('snapshot'):
        stream = run.etcd.stream('Maintenance/Snapshot')
        stream.send()
        async for _ in stream:
            pass
        async for _ in run.native.snapshot():
            pass
    async with run.phase('hash'):
        await run.etcd.call('Maintenance/HashKV')
        await run.native.content_hash()


async def _compact_and_defragment(run: Run) -> None:
    async with run.phase('compact'):
        await run.etcd.call('KV/Compact', revision=await run.native.revision(), physical=True)
        await run.native.defragment()


async def _keys(run: Run, count: int) -> None:
    """Small keys, of which every second is written twice."""
    keys = [b'/keys/%08d' % number for number in range(count)]
    everything = under(b'/keys/')
    async with run.phase('put'):
        await fill(run.etcd, keys)
        await fill(run.etcd, keys[::2])
    await run.small(functools.partial(_put_and_get, run))
    async with run.phase('read'):
        await run.etcd.call('KV/Range', **everything, limit=1)
        await run.etcd.call('KV/Range', **everything)
        await run.etcd.call('KV/Range', **everything, keys_only=True, sort_target=pb.RangeRequest.MOD)
        await run.native.range(everything['key'], everything['range_end'])
        await run.native.usage()
    await _copy_and_hash(run)
    await _compact_and_defragment(run)


async def _large_values(run: Run, count: int) -> None:
    """Values of a megabyte."""
    async with run.phase('put'):
        for number in range(count):
            await run.etcd.call('KV/Put', key=b'/large/%d' % number, value=LARGE_VALUE)
    await run.small(functools.partial(_put_and_get, run))
    async with run.phase('read'):
        await run.etcd.call('KV/Range', **under(b'/large/'), limit=1, sort_target=pb.RangeRequest.VALUE)
        await watch_all(run.etcd, [under(b'/large/') | {'start_revision': 1}], events=count)
    await _copy_and_hash(run)
    await _compact_and_defragment(run)


async def _leases(run: Run, count: int) -> None:
    """Leases without keys, beside one lease that has as many keys."""
    wide = count + 1

    async def grant_renew_revoke(number: int) -> None:
        lease = await run.native.lease_grant(LEASE_S)
        await run.native.lease_keepalive(lease)
        await run.native.lease_revoke(lease)

    async with run.phase('grant'):
        await each(wide, lambda number: run.etcd.call('Lease/LeaseGrant', ID=number + 1, TTL=LEASE_S))
        await fill(run.etcd, (b'/leased/%d' % number for number in range(count)), lease=wide)
    async with run.phase('renew'):
        for _ in range(2):
            await each(count, lambda number: run.native.lease_keepalive(number + 1))
    await run.small(grant_renew_revoke)
    async with run.phase('list'):
        await run.etcd.call('Lease/LeaseLeases')
        await run.etcd.call('Lease/LeaseTimeToLive', ID=wide, keys=True)
        await run.native.leases()
        await run.native.lease_ttl(wide)
    await _copy_and_hash(run)


async def _expiry(run: Run, count: int) -> None:
    """Leases with one key each, which are not renewed."""

    async def grant_and_put(number: int) -> None:
        await run.native.put(b'/leased/%d' % number, VALUE, lease=await run.native.lease_grant(5))

    async with run.phase('expire'):
        await each(count, grant_and_put)
        await run.status_is(lambda status: not status['leases'], 'the end of all leases')


async def _written_prefixes(run: Run, count: int) -> list[bytes]:
    prefixes = [b'/watched/%d/' % number for number in range(count)]
    await fill(run.etcd, (prefix + b'%d' % key for key in range(WRITES_OF_A_PREFIX) for prefix in prefixes))
    return prefixes


async def _watchers(run: Run, count: int) -> None:
    """Watchers of different prefixes on one stream of etcd's protocol, and then as many of one key."""
    requests = [under(prefix) | {'start_revision': 1} for prefix in await _written_prefixes(run, count)]
    async with run.phase('resume'):
        stream = await watch_all(run.etcd, requests, events=WRITES_OF_A_PREFIX * count)
    await run.small(functools.partial(passing_watch, run.etcd, stream))
    async with run.phase('close'):
        stream.send(progress_request={})
        await stream.read()
        stream.cancel()
        await run.status_is(lambda status: not status['watches'], 'the end of all watchers')
    stream = await watch_all(run.etcd, [{'key': b'/shared'}] * count)
    async with run.phase('event'):
        await run.etcd.call('KV/Put', key=b'/shared', value=VALUE)
        for _ in range(count):
            await stream.read()


async def _native_watchers(run: Run, count: int) -> None:
    """Watchers of different prefixes on one connection of the store's own protocol."""
    prefixes = await _written_prefixes(run, min(count, WATCHES_OF_A_CONNECTION - 1))
    async with StoreClient(run.target.endpoints, ENV, deadline_s=60) as client:

        async def resume(number: int) -> None:
            prefix = prefixes[number]
            stream = await client.watch(prefix, prefix_end(prefix), revision=1, progress=True).__aenter__()
            events = 0
            while events < WRITES_OF_A_PREFIX:
                events += len((await anext(stream)).events)

        async def pass_by(number: int) -> None:
            prefix = b'/passing/%d/' % number
            async with client.watch(prefix, prefix_end(prefix)) as stream:
                await client.put(prefix, VALUE)
                await anext(stream)

        async with run.phase('resume'):
            await each(len(prefixes), resume)
        await run.small(pass_by)
        async with run.phase('close'):
            await client.close()
            await run.status_is(lambda status: not status['feeds'], 'the end of all watchers')


async def _users(run: Run, count: int) -> None:
    """Users with a role each. One of them writes to a lease that has ten keys for each user."""
    call = run.etcd.call

    async def add_user(number: int) -> None:
        name = f'user-{number}'
        await call('Auth/RoleAdd', name=name)
        await call('Auth/RoleGrantPermission', name=name, perm=under(b'/%d/' % number) | {'permType': 2})
        await call('Auth/UserAdd', name=name, password=name, options={'no_password': number > 0})
        await call('Auth/UserGrantRole', user=name, role=name)

    async with run.phase('add'):
        await each(count, add_user)
    await call('Lease/LeaseGrant', ID=1, TTL=LEASE_S)
    await fill(run.etcd, (b'/0/%d' % number for number in range(10 * count)), lease=1)
    await _copy_and_hash(run)
    await call('Auth/UserAdd', name='root', options={'no_password': True})
    await call('Auth/UserGrantRole', user='root', role='root')
    await call('Auth/AuthEnable')
    login = await call('Auth/Authenticate', name='user-0', password='user-0')
    run.etcd.metadata[b'token'] = login.token.encode()
    await run.small(lambda number: call('KV/Put', key=b'/0/small/%d' % number, lease=1))


CASES = tuple(
    Case(name, usual, functools.partial(_measured, job))
    for name, usual, job in (
        ('store-keys', 10_000, _keys),
        ('store-values-of-1-mb', 20, _large_values),
        ('store-leases', 5_000, _leases),
        ('store-expiry', 1_000, _expiry),
        ('store-watchers', 2_000, _watchers),
        ('store-native-watchers', 1_000, _native_watchers),
        ('store-users', 200, _users),
    )
)
