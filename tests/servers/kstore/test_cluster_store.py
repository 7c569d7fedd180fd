"""A program connects to a store that has the port and the certificates of a cluster's."""

import pytest

from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from kubeling.cluster.plan import STORE_CLIENT
from kubeling.cluster.settings.layout import Layout, host_and_port
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.store import StoreClient, Unreachable, connect_to_cluster
from tests.lab.waiting import until
from tests.support.kstore.fixtures import LocalStores
from tests.support.ports import port_base


@pytest.fixture
async def layout(env, tmp_path):
    with port_base() as base:
        layout = Layout(tmp_path, ClusterSettings(port_base=base, stores=1))
        layout.save(env)
        authority = Authority(layout.pki, env, name='store-ca')
        authority.ensure(STORE_CLIENT)
        cert, key = authority.ensure(Leaf('member', 'member', serves=('127.0.0.1',)))
        stores = LocalStores(env, tmp_path / 'members', 1)
        stores.addresses[1] = host_and_port(layout.address('store', 1))
        await stores.start(tls_ca=authority.file, tls_cert=cert, tls_key=key)
        yield layout
        await stores.close()


async def test_one_call_finds_the_address_and_the_certificates(layout):
    async with connect_to_cluster(str(layout.data), deadline_s=60) as client:
        assert (await client.put(b'/a', b'1')).revision == 2


async def test_a_client_without_a_certificate_is_told_that_the_store_wants_one(layout, env):
    async with StoreClient([layout.address('store', 1)], env, deadline_s=0.1) as client:

        async def failure():
            with pytest.raises(Unreachable) as caught:
                await client.get(b'/a')
            return str(caught.value)

        assert 'this client has no certificate' in await until(failure, lambda text: 'wants TLS' in text)


@pytest.mark.parametrize('name', ['store-ca.crt', 'kube-apiserver-store-client.key'])
async def test_a_missing_file_is_named_and_not_made_anew(layout, name):
    (layout.pki / name).unlink()
    with pytest.raises(Unreachable, match=f'client certificate.*{name}: No such file'):
        connect_to_cluster(layout.data)
    assert not (layout.pki / name).exists()


def test_a_directory_without_a_built_in_store_is_refused(env, tmp_path):
    with pytest.raises(Unreachable, match='there is no cluster'):
        connect_to_cluster(tmp_path)
    Layout(tmp_path, ClusterSettings(storage='etcd://127.0.0.1:1/a')).save(env)
    with pytest.raises(Unreachable, match='no member of the built-in store'):
        connect_to_cluster(tmp_path)
