"""The snapshots and alarms of a running member, through etcd's API."""

import asyncio
import contextlib
from pathlib import Path

import pytest

from kcore.env import Env
from kcore.network.grpc.status import GrpcError
from kstore.etcdfile import rows
from kstore.ops import backup
from tests.lab.waiting import until
from tests.support.kstore.standalone.members import Members
from tests.support.kstore.standalone.snapshots import ALL, everything, fill, restore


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
    found = backup.summarize(tmp_path / 'file')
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
    client = await members.client('a')
    alarm = {'memberID': 1 << 63, 'alarm': 'NOSPACE'}
    raised = (await client.call('Maintenance/Alarm', action='ACTIVATE', **alarm)).alarms
    assert (await client.call('Maintenance/Alarm')).alarms == raised
    assert (await client.call('Maintenance/Status')).errors == [f'memberID:{1 << 63} alarm:NOSPACE ']
    with pytest.raises(GrpcError, match='database space exceeded'):
        await client.call('KV/Put', key=b'k')
    assert (await client.call('Maintenance/Alarm', action='DEACTIVATE', **alarm)).alarms == raised
    await client.call('KV/Put', key=b'k')
    assert (await client.call('Maintenance/Hash')).hash == (await client.call('Maintenance/HashKV')).hash
