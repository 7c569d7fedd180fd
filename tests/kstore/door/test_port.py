"""The client port of a member serves three protocols."""

from __future__ import annotations

import pytest

from kcore.network.grpc.status import Code, GrpcError


async def test_one_port_serves_the_native_protocol_and_grpc(stores):
    store = await stores(1)
    native, etcd = await store.client(), await store.etcd()
    await native.put(b'/a', b'1')
    assert (await etcd.call('Lease/LeaseLeases')).header.revision == 2
    with pytest.raises(GrpcError, match='unknown method RangeStream for service etcdserverpb') as e:
        await etcd.channel.unary(b'/etcdserverpb.Lease/RangeStream', b'')
    assert e.value.code == Code.UNIMPLEMENTED
