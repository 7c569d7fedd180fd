"""Real members of the earlier releases: their data open whole, and those of the last work beside today's."""

import asyncio
import contextlib
import resource
import shutil
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import lmdb
import pytest

from kcore.env import Env
from kcore.statefile import read_state
from kstore.datadir import PEER_HISTORIES
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Table
from kstore.errors import Refused
from kstore.ops import backup
from tests.lab.waiting import until
from tests.support.kstore.damage import overwrite
from tests.support.kstore.fixtures import LocalStores, flushed
from tests.support.releases import COMMITS, LAST, check_out


class Mixed(LocalStores):
    """Members of this tree as tasks, and of an earlier release as processes."""

    def __init__(self, env: Env, directory: Path, members: int, release: str) -> None:
        super().__init__(env, directory, members)
        self._old: dict[int, subprocess.Popen[bytes]] = {}
        check_out(release, directory, 'kcore', 'kstore')

    def old(self, *argv: object, **options: Any) -> subprocess.Popen[bytes]:
        return subprocess.Popen([sys.executable, '-m', 'kstore', *map(str, argv)], cwd=self.directory, **options)

    def start_old(self, i: int, *flags: str, **options: Any) -> subprocess.Popen[bytes]:
        peers = ','.join(f'{m}={address}' for m, address in self.addresses.items())
        place = '--data-dir', self.directory / str(i), '--listen', self.addresses[i]
        self._old[i] = self.old('--id', i, *place, '--peers', peers, *flags, **options)
        return self._old[i]

    def kill_old(self, i: int) -> None:
        with self._old.pop(i) as process:
            process.kill()

    async def one(self, i: int) -> Any:
        host, _, port = self.addresses[i].rpartition(':')
        return await self.client(endpoints=[(host, int(port))], follow_leader=False, deadline_s=60)

    async def lead(self, i: int) -> None:
        client = await self.one(i)

        async def leader() -> int:
            await client.revision()
            with contextlib.suppress(Refused):  # it leads already
                await client.move_leader(i)
            return int((await client.status())['leader'])

        await until(leader, lambda found: found == i)

    async def close(self) -> None:
        for i in tuple(self._old):
            self.kill_old(i)
        await super().close()


@contextlib.asynccontextmanager
async def mixed(env: Env, directory: Path, members: int, release: str) -> AsyncIterator[Mixed]:
    store = Mixed(env, directory, members, release)
    try:
        yield store
    finally:
        await store.close()


@pytest.mark.needs('history')
@pytest.mark.parametrize('release', COMMITS)
async def test_data_of_an_earlier_release_open_whole_and_it_refuses_them_if_they_were_converted(
    env: Env, tmp_path: Path, release: str
):
    async with mixed(env, tmp_path, 1, release) as store:
        store.start_old(1)
        client = await store.one(1)
        lease = await client.lease_grant(600)
        first = (await client.put(b'/a', b'first')).revision
        for key, value in ((b'/a', b'second'), (b'/empty', b''), (b'/big', bytes(100_000)), (b'/gone', b'1')):
            await client.put(key, value, lease=lease if key == b'/big' else 0)
        await client.delete(b'/gone')
        await flushed(client)
        await client.put(b'/late', bytes(2_000))  # the tables have no time to get it
        before = await client.range(b'/', b'0'), await client.content_hash(first + 4)
        await backup.save(client.snapshot(), tmp_path / 'backup', env)
        assert (await backup.restore(tmp_path / 'backup', tmp_path / 'restored', (1,), env)).keys == 4
        store.kill_old(1)
        await store.start(1)
        assert (await client.range(b'/', b'0'), await client.content_hash(first + 4)) == before
        assert (await client.range(b'/a', None, revision=first)).kvs[0].value == b'first'
        assert (await client.lease_ttl(lease)).keys == [b'/big']
        await client.put(b'/' + b'k' * 600, b'1')  # it needs level 2
        await store.kill(1)
        if release in ('0.1.0', '0.2.0'):
            refusing = store.start_old(1, stderr=subprocess.PIPE)
            assert b'only releases after 0.2.0 can read' in (await asyncio.to_thread(refusing.communicate))[1]
        await store.start(1)
        assert (await client.range(b'/', b'0')).count == 5


@pytest.mark.needs('history')
async def test_a_store_of_level_1_is_raised_once_all_its_members_have_started(env: Env, tmp_path: Path):
    async with mixed(env, tmp_path, 3, '0.2.0') as store:
        for i in store.addresses:
            store.start_old(i)
        client = await store.one(1)
        await client.put(b'/old', b'')
        for i in store.addresses:  # or one could be killed before it has a log
            await (await store.one(i)).revision()
        for i in store.addresses:
            store.kill_old(i)
        await store.start(1, 2)
        with pytest.raises(Refused, match='needs level 2 on every member, but member 3 has not answered'):
            await client.put(b'/' + b'k' * 600, b'')
        await store.start(3)
        await until(client.status, lambda status: status['level'] == 2)
        await client.put(b'/' + b'k' * 600, b'')
        members = [await store.one(i) for i in store.addresses]
        assert [(await one.range(b'/', b'0')).count for one in members] == [2] * 3
        assert len({await one.content_hash() for one in members}) == 1


@pytest.mark.needs('history')
async def test_damage_from_before_the_upgrade_is_found_by_comparing_with_the_leader(env: Env, tmp_path: Path):
    async with mixed(env, tmp_path, 2, '0.2.0') as store:
        store.start_old(1)
        store.start_old(2)
        await store.lead(1)
        client = await store.one(1)
        odd = await store.one(2)
        await client.put(b'/canary', b'CANARY-1000')
        await flushed(odd)
        store.kill_old(1)
        store.kill_old(2)
        overwrite(tmp_path / '2' / 'state' / 'data.mdb', b'CANARY-1000', b'CANARY-9000')
        await store.start(2, election_ticks=10_000)
        await store.start(1)
        await until(odd.status, lambda status: status['alarms'] == ['CORRUPT'])


def test_a_conversion_that_lacks_space_or_is_interrupted_changes_nothing_and_is_repeated(tmp_path: Path):
    rows = {b'%04d' % n: b'x' * 500 for n in range(400)}
    with lmdb.open(str(tmp_path), max_dbs=len(Table)) as old, old.begin(write=True) as txn:
        dbs = [old.open_db(table.name.lower().encode(), txn) for table in Table]
        txn.cursor(dbs[Table.KEYS]).putmulti(rows.items())
        txn.put(b'\xffapplied', (7).to_bytes(8, 'big'), db=dbs[Table.META])
    before = (tmp_path / 'data.mdb').read_bytes()
    soft, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (len(before) // 2, hard))
    try:
        with pytest.raises(OSError, match='needs room for a copy'):
            LmdbBackend(tmp_path, converting=lambda: pytest.fail('the earlier release is locked out'))
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, (soft, hard))
    assert (tmp_path / 'data.mdb').read_bytes() == before
    (tmp_path / 'draft').mkdir()
    (tmp_path / 'draft' / 'data.mdb').write_bytes(before[:5_000])
    seen: list[bytes] = []
    backend = LmdbBackend(tmp_path, converting=lambda: seen.append((tmp_path / 'data.mdb').read_bytes()))
    with contextlib.closing(backend):
        assert seen == [before]
        assert (backend.applied, dict(backend.scan(Table.KEYS, b'', None))) == (7, rows)
        assert not list(backend.scan(Table.META, b'', None))


@pytest.mark.needs('history')
async def test_members_of_the_last_release_are_replaced_one_by_one_under_writes(env: Env, tmp_path: Path):
    async with mixed(env, tmp_path, 3, LAST) as store:
        for i in store.addresses:
            store.start_old(i)
        client = await store.client(deadline_s=60)
        written = []
        lease = await client.lease_grant(600)
        members = [await store.one(i) for i in store.addresses]

        async def write_during(step):
            task = asyncio.ensure_future(step)
            while not task.done():
                written.append(await client.put(b'/%d' % len(written), bytes(2_000)))
            task.result()
            assert [await one.lease_keepalive(lease) for one in members] == [600] * 3

        for i in store.addresses:
            await write_during(store.lead(i))  # so an old member leads new ones, and then a new member old ones
            store.kill_old(i)
            await write_during(store.start(i))
            await write_during(store.lead(i))
        assert [(await one.range(b'/', b'0')).count for one in members] == [len(written)] * 3
        assert [reply.revision for reply in written] == list(range(2, len(written) + 2))
        assert len({await one.content_hash() for one in members}) == 1


@pytest.mark.needs('history')
async def test_members_of_the_last_release_and_of_this_one_send_each_other_snapshots(env: Env, tmp_path: Path):
    async with mixed(env, tmp_path, 2, LAST) as store:
        store.start_old(1)
        await store.start(2)
        for leader, joining in ((1, 3), (2, 4)):  # a joining member always gets a snapshot
            await store.lead(leader)
            client = await store.one(leader)
            await client.member_add(joining, store.add(joining))
            await store.start(3, join=True) if joining == 3 else store.start_old(4, '--join')
            await client.put(b'/%d' % leader, b'led by %d' % leader)
            await (await store.one(joining)).revision()
        members = [await store.one(i) for i in store.addresses]
        assert [(await one.status())['first_index'] > 1 for one in members] == [False, False, True, True]
        assert [(await one.range(b'/', b'0')).count for one in members] == [2] * 4
        assert len({await one.content_hash() for one in members}) == 1


@pytest.mark.needs('history')
async def test_a_restored_store_that_an_old_directory_has_stopped_in_0_5_0_starts_with_all_its_writes(env, tmp_path):
    async with mixed(env, tmp_path, 3, '0.5.0') as store:
        flags = '--log-keep-entries', '10'
        for i in (1, 2, 3):
            store.start_old(i, *flags)
        client = await store.one(3)
        await client.put(b'/saved', b'')
        await client.revision()
        await backup.save(client.snapshot(), tmp_path / 'backup', env)
        for i in (1, 2, 3) * 3:  # in an earlier term than the restored store, member 3 would stop itself first
            await store.lead(i)
        await asyncio.gather(*(client.put(b'/lost/%d' % n, b'') for n in range(120)))
        await until(client.status, lambda status: status['first_index'] > 50)
        for i in (1, 2, 3):  # a new term makes the members save each other's marks
            await store.lead(i)

        async def marks() -> list[int]:
            return [index for index, *_ in read_state(env.disk, tmp_path / '3' / PEER_HISTORIES)['marks'].values()]

        await until(marks, lambda indices: len(indices) == 2 and min(indices) > 120)
        for i in (1, 2, 3):
            store.kill_old(i)
        for i in (1, 2):
            shutil.rmtree(tmp_path / str(i))
            restoring = store.old('snapshot', 'restore', 'backup', '--data-dir', i, '--members', '1,2,3')
            assert await asyncio.to_thread(restoring.wait) == 0
        restored = [store.start_old(i, *flags) for i in (1, 2)]
        client = await store.one(1)
        await client.put(b'/new', b'')
        store.start_old(3, *flags)
        assert [await asyncio.to_thread(process.wait, 60) for process in restored] == [65, 65]

        await store.start(1, 2)
        await client.put(b'/upgraded', b'')
        assert [kv.key for kv in (await client.range(b'/', b'0')).kvs] == [b'/new', b'/saved', b'/upgraded']
