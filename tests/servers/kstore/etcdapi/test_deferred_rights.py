"""A long range in a transaction that writes is read outside the state machine, and needs the same rights."""

import pytest

from kcore.network.grpc.status import GrpcError


async def test_a_long_range_beyond_the_rights_of_its_user_is_refused(stores, monkeypatch):
    store = await stores(1, bcrypt_cost=4, request_timeout_s=60)
    etcd = await store.etcd(await store.leader())
    for first in range(4):
        await etcd.call('KV/Txn', success=[{'request_put': {'key': b'k%d-%d' % (first, n)}} for n in range(128)])
    for name in ('root', 'app'):
        await etcd.call('Auth/UserAdd', name=name, password=name)
        await etcd.call('Auth/RoleAdd', name=name)
        await etcd.call('Auth/UserGrantRole', user=name, role=name)
    allowed = {'key': b'k', 'range_end': b'k3'}
    await etcd.call('Auth/RoleGrantPermission', name='app', perm={'permType': 'READWRITE', **allowed})
    await etcd.call('Auth/AuthEnable')
    etcd.metadata[b'token'] = (await etcd.call('Auth/Authenticate', name='app', password='app')).token.encode()
    monkeypatch.setattr('kstore.etcdapi.deferred.TURN_ROWS', 1)
    put = {'request_put': {'key': b'k'}}
    reply = await etcd.call('KV/Txn', success=[{'request_range': allowed}, put])
    assert reply.responses[0].response_range.count == 3 * 128
    with pytest.raises(GrpcError, match='permission denied'):
        await etcd.call('KV/Txn', success=[{'request_range': allowed | {'range_end': b'l'}}, put])
