"""Fills a store, and restores its snapshot."""

import random
from pathlib import Path
from typing import Any

import pytest

from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore.ops import cli
from kstore.ops.output import Output
from tests.support.kstore.standalone.members import Members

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
    watch = client.stream('Watch/Watch')
    events = []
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
