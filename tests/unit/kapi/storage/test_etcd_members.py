"""The status of each member of etcd."""

from urllib.parse import urlsplit

from kapi.storage.base import StorageUnavailable
from kapi.storage.etcd.client import Client, EtcdDenied
from kapi.storage.etcd.members import EtcdMembers
from kapi.storage.etcd.messages import pb


async def test_each_member_is_reported_with_its_own_status_or_failure(env, monkeypatch):
    results = [
        pb.StatusResponse(header={'member_id': 0xA}, leader=0xA),
        pb.StatusResponse(header={'member_id': 0xB}, leader=0xA),
        StorageUnavailable('no route'),
        EtcdDenied('permission denied'),
    ]

    async def call(*_):
        result = results.pop(0)
        if isinstance(result, Exception):
            raise result
        return result.SerializeToString()

    monkeypatch.setattr(Client, 'call', call)
    members = EtcdMembers(urlsplit('etcd://127.0.0.1:1,127.0.0.1:2,127.0.0.1:3,127.0.0.1:4'), env)
    *healthy, lost, denied = await members.reports()
    await members.aclose()
    assert [(one['address'], one['member'], one['leader']) for one in healthy] == [
        ('127.0.0.1:1', 'a', 'a'),
        ('127.0.0.1:2', 'b', 'a'),
    ]
    assert lost == {'address': '127.0.0.1:3', 'error': 'no route'}
    assert denied == {'address': '127.0.0.1:4', 'error': 'etcd does not show its status to this user', 'denied': True}
