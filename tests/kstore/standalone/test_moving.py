"""Snapshots in etcd's format: from us to us, to etcd and back, and damaged ones."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import io
import random
from pathlib import Path
from typing import Any

import pytest

from kcore.env import Env
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore.engine.layers import Engine
from kstore.engine.memory import MemoryBackend
from kstore.errors import Corrupt
from kstore.etcdfile import bolt, rows
from kstore.model import NO_END, KeyValue, RangeQuery
from kstore.ops import backup, cli
from kstore.ops.output import Output
from kstore.state.auth import Accounts, Permission, User
from kstore.state.fsm import StoreFsm
from kstore.state.transfer import Contents, Version, build
from tests.kstore.standalone.members import Members, etcdctl
from tests.support.waiting import until

ALL = {'key': b'\0', 'range_end': b'\0'}
COMPACTED = 12


async def fill(client: Client, rounds: int) -> None:
    """Write a history with leases, deletions, long keys, large values, a compaction, and users."""
    rng = random.Random(1)
    for lease in (7, 8, 1 << 62):
        await client.call('Lease/LeaseGrant', ID=lease, TTL=3_600)
    for n in range(rounds):
        keys = rng.sample(range(300), 40)
        puts = [{'key': b'/%d' % k, 'value': rng.randbytes(k * 2), 'lease': rng.choice((0, 7, 8))} for k in keys[1:]]
        delete = {'request_delete_range': {'key': b'/%d' % keys[0]}}
        await client.call('KV/Txn', success=[delete, *({'request_put': put} for put in puts)])
        if n == COMPACTED:
            await client.call('Lease/LeaseRevoke', ID=8)
            await client.call('Lease/LeaseGrant', ID=8, TTL=7_200)
    await client.call('KV/Put', key=b'long' * 2_000, value=bytes(100_000), lease=1 << 62)
    await client.call('KV/DeleteRange', key=b'/1', range_end=b'/2')
    await client.call('KV/Compact', revision=COMPACTED, physical=True)
    await client.call('Auth/RoleAdd', name='reader')
    await client.call('Auth/RoleGrantPermission', name='reader', perm={'key': b'/', 'range_end': b'0'})
    await client.call('Auth/RoleAdd', name='root')
    await client.call('Auth/UserAdd', name='ann', options={'no_password': True})
    await client.call('Auth/UserGrantRole', user='ann', role='reader')
    await client.call('Auth/UserAdd', name='root', password='secret')
    await client.call('Auth/UserGrantRole', user='root', role='root')
    await client.call('Auth/AuthEnable')


async def everything(client: Client) -> dict[str, Any]:
    """All that a store holds, as root reads it. Only root may."""
    with pytest.raises(GrpcError, match='user name is empty'):
        await client.call('KV/Range', key=b'k')
    client.metadata[b'token'] = (await client.call('Auth/Authenticate', name='root', password='secret')).token.encode()
    revision = (await client.call('KV/Range', key=b'k')).header.revision
    with pytest.raises(GrpcError, match='has been compacted'):
        await client.call('KV/Range', key=b'k', revision=COMPACTED - 1)
    leases = [lease.ID for lease in (await client.call('Lease/LeaseLeases')).leases]
    lives = [await client.call('Lease/LeaseTimeToLive', ID=lease, keys=True) for lease in leases]
    watch, events = client.stream('Watch/Watch'), []
    watch.send(create_request={**ALL, 'start_revision': COMPACTED + 1, 'prev_kv': True})
    while not events or events[-1].kv.mod_revision < revision:
        events += (await watch.read()).events
    watch.cancel()
    moments = (COMPACTED, COMPACTED + 2, revision)
    return {
        'revision': revision,
        'keys': [list((await client.call('KV/Range', **ALL, revision=at)).kvs) for at in moments],
        'hashes': [(await client.call('Maintenance/HashKV', revision=at)).hash for at in moments[1:]],
        'events': events,
        'leases': {life.ID: (life.grantedTTL, sorted(life.keys)) for life in lives},
        'users': list((await client.call('Auth/UserList')).users),
        'roles': list((await client.call('Auth/UserGet', name='ann')).roles),
        'rights': list((await client.call('Auth/RoleGet', role='reader')).perm),
    }


async def restore(members: Members, name: str, file: Path, *flags: str) -> None:
    args = cli._parser().parse_args(['snapshot', 'restore', str(file), *members.identity(name), *flags])
    assert await args.run(args, Output(json=True)) == 0


async def test_a_snapshot_is_of_one_moment_and_founds_a_cluster(members: Members, env: Env, tmp_path: Path):
    await members.start('a', '--bcrypt-cost=4')
    client = await members.client('a')
    await fill(client, 15)
    before = await everything(client)
    stream = client.stream('Maintenance/Snapshot')
    stream.send()
    parts = [await stream.read()]
    await client.call('KV/DeleteRange', **ALL)
    parts += [part async for part in stream]
    data = b''.join(part.blob for part in parts)
    assert parts[0].remaining_bytes == len(data) - len(parts[0].blob) - rows.DIGEST_BYTES
    (tmp_path / 'file').write_bytes(data)
    found = backup.summarize(tmp_path / 'file', env)
    assert (found.revision, found.keys, found.leases) == (before['revision'], len(before['keys'][-1]), 3)

    for name in 'bc':
        await restore(members, name, tmp_path / 'file', members.cluster(*'bc'))
    await asyncio.gather(*(members.start(name) for name in 'bc'))
    again = await members.client('c')
    assert await everything(again) == before
    added = (await again.call('Cluster/MemberAdd', peerURLs=[members.url('d', 'peer')])).member.ID
    await members.start('d', members.cluster(*'bcd'), '--initial-cluster-state=existing')  # while auth is enabled
    await again.call('Cluster/MemberRemove', ID=added)
    assert {member.name for member in (await again.call('Cluster/MemberList')).members} == {'b', 'c'}


@pytest.mark.needs('etcd')
async def test_data_move_from_etcd_to_us_and_back_unchanged(members: Members, etcds: Members, tmp_path: Path):
    async def save(source: Members, name: str) -> Path:
        code, said = await etcdctl(f'--endpoints={source.url(name)}', *login, 'snapshot', 'save', str(tmp_path / name))
        assert code == 0, said
        return tmp_path / name

    login = ('--user=root:secret',)
    await etcds.start('a', '--bcrypt-cost=4')
    await fill(await etcds.client('a'), 80)
    before = await everything(await etcds.client('a'))
    await restore(members, 'b', await save(etcds, 'a'))
    await members.start('b')
    assert await everything(await members.client('b')) == before

    file = await save(members, 'b')
    code, said = await etcdctl('snapshot', 'status', str(file))
    assert (code, said.split(', ')[-3]) == (0, str(before['revision']))
    assert (await etcdctl('snapshot', 'restore', str(file), *etcds.identity('c')))[0] == 0
    await etcds.start('c')
    again = await etcds.client('c')
    assert await everything(again) == before
    emptied = await again.call('KV/DeleteRange', **ALL)  # bbolt has to merge every page that we wrote
    await again.call('KV/Compact', revision=emptied.header.revision, physical=True)
    await again.call('Maintenance/Defragment')


def database(contents: Contents) -> bytes:
    writer = bolt.Writer()
    body = b''.join(writer.body(rows.buckets(contents)))
    return writer.head() + body


def sample(count: int) -> Contents:
    versions = [Version(0, KeyValue(b'k%d' % (n % 9), bytes(n * 7), 2, n, n % 5, n % 2)) for n in range(2, count)]
    accounts = Accounts(True, 3, {'u': User(b'hash', ('r',))}, {'r': (Permission(0, b'a', b'b'),)})
    return Contents(count, 4, versions, [(1, 60, 60), (-5, 9, 9)], accounts)


def test_accounts_are_read_as_they_were_written():
    written = sample(5)
    assert rows.contents(bolt.Reader(io.BytesIO(database(written)))).auth == written.auth


@pytest.mark.parametrize('count', [0, 1, 2, 3, 4, 5, 9, 10, 11, 63, 200])
def test_a_tree_of_any_height_is_read_as_it_was_written(count: int):
    written = [(b'%01500d' % n, bytes(n * 40)) for n in range(count)]
    writer = bolt.Writer()
    pages = list(writer.body({b'b': written}))
    assert all(int.from_bytes(page[10:12], 'little') >= 2 for page in pages if page[8] == 1)
    assert list(bolt.Reader(io.BytesIO(b''.join([writer.head(), *pages]))).rows(b'b')) == written


async def test_a_file_with_any_damage_is_refused_or_gives_a_store_that_loads():
    rng, whole, refused = random.Random(30), database(sample(60)), 0
    used = [at for at, byte in enumerate(whole) if byte]
    for _ in range(300):
        data = bytearray(whole)
        for at in rng.sample(used, rng.randint(1, 3)):
            data[at + rng.choice((0, 0, 1, 3))] = rng.choice((0, 1, 2, 0x7F, 0xFF, rng.randrange(256)))
        engine = Engine(MemoryBackend())
        try:
            reader = bolt.Reader(io.BytesIO(data[: rng.choice((None,) * 9 + (rng.randrange(len(data)),))]))
            await build(engine, rows.contents(reader), 1)
        except Corrupt:
            refused += 1
        else:
            store = StoreFsm(engine).store
            store.sweep()
            store.range(RangeQuery(b'\0', NO_END))
    assert 100 < refused < 300


def test_a_tree_that_contains_itself_is_refused():
    data = bytearray(database(sample(60)))
    branch = next(at for at in range(0, len(data), bolt.PAGE_BYTES) if data[at + 8] == 1)
    data[branch + 24 : branch + 32] = data[branch : branch + 8]
    with pytest.raises(Corrupt, match='has a loop'):
        rows.contents(bolt.Reader(io.BytesIO(data)))


async def test_a_restore_that_fails_can_be_repeated(env: Env, tmp_path: Path):
    file, directory, whole = tmp_path / 'file', tmp_path / 'new', database(sample(60))
    late_damage = whole.replace(b'\n\x02k5\x10\x02\x18\x3b', b'\n\x02k5\x10\x02\x18\x3a')
    cases = [
        (whole, 'needs --skip-hash-check'),
        (whole + bytes(32), 'checksum does not match'),
        (late_damage + hashlib.sha256(late_damage).digest(), 'revision 59 is malformed'),
    ]
    for data, said in cases:
        file.write_bytes(data)
        with pytest.raises(Corrupt, match=said):
            await backup.restore(file, directory, (1,), env)
    file.write_bytes(whole)
    assert (await backup.restore(file, directory, (1,), env, check_hash=False, bump=100)).revision == 159


async def test_a_snapshot_that_is_given_up_frees_the_tables(members: Members):
    await members.start('a')
    client = await members.client('a')
    for n in range(8):
        await client.call('KV/Put', key=b'%d' % n, value=bytes(1 << 20))
    stream = client.stream('Maintenance/Snapshot')
    stream.send()
    await stream.read()
    stream.cancel()

    async def defragmented() -> bool:
        with contextlib.suppress(GrpcError):
            return await client.call('Maintenance/Defragment') is not None
        return False

    await until(defragmented)


async def test_an_alarm_is_raised_listed_and_disarmed(members: Members):
    await members.start('a')
    client, alarm = await members.client('a'), {'memberID': 1 << 63, 'alarm': 'NOSPACE'}
    raised = (await client.call('Maintenance/Alarm', action='ACTIVATE', **alarm)).alarms
    assert (await client.call('Maintenance/Alarm')).alarms == raised
    assert (await client.call('Maintenance/Status')).errors == [f'memberID:{1 << 63} alarm:NOSPACE ']
    with pytest.raises(GrpcError, match='database space exceeded'):
        await client.call('KV/Put', key=b'k')
    assert (await client.call('Maintenance/Alarm', action='DEACTIVATE', **alarm)).alarms == raised
    await client.call('KV/Put', key=b'k')
    assert (await client.call('Maintenance/Hash')).hash == (await client.call('Maintenance/HashKV')).hash
