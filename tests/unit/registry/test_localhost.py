"""Names below `.localhost` are the machine's localhost."""

import ssl
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest
from aiohttp import web

from kcore.env import Env
from kcore.network.http import session
from knode.images.registry.client import RegistrySession, Repository
from knode.images.registry.hosts import Endpoint, Hosts, addresses_of
from knode.images.registry.keyring import Keyring
from knode.images.registry.routes import add_routes
from knode.node.errors import RegistryRefused
from kubeling.build.registry.access import refuse_pages
from kubeling.build.registry.errors import Refusal
from kubeling.cluster.pki.certificates import Authority, Leaf
from tests.support.wire import server


async def test_no_resolver_is_asked_for_such_a_name():
    assert await addresses_of('registry.localhost') == await addresses_of('localhost')


@pytest.mark.parametrize('host', ['registry.localhost', 'Registry.LOCALHOST.'])
async def test_a_registry_elsewhere_cannot_lead_there(host):
    http = SimpleNamespace(request=AsyncMock(return_value=Mock(status=302, headers={'Location': f'http://{host}:1/'})))
    requests = RegistrySession(Env.real(), Hosts(), http)
    repository = Repository(requests, Endpoint.of('r.test', 'https'), 'app', None, Keyring())
    with pytest.raises(RegistryRefused, match='which is an address of the node'):
        await repository.document('manifests/1')
    assert http.request.await_count == 1


async def test_a_registry_with_a_trusted_certificate_for_the_name_keeps_its_tls(tmp_path, monkeypatch):
    async def answer(request):
        return web.Response(text=request.scheme)

    authority = Authority(tmp_path, Env.real())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.ensure(Leaf('r', 'r', serves=('registry.localhost',))))
    monkeypatch.setenv('XDG_CONFIG_HOME', str(tmp_path))
    async with server(answer, tls) as port, session(Env.real()) as http:
        host = f'registry.localhost:{port}'
        (tmp_path / 'docker/certs.d' / host).mkdir(parents=True)
        (tmp_path / 'docker/certs.d' / host / 'ca.crt').write_bytes(authority.certificate_pem)
        add_routes(http.connector, None)
        requests = RegistrySession(Env.real(), Hosts(), http)
        repository = Repository(requests, Hosts().endpoints(host)[0], 'app', None, Keyring())
        assert await repository.document('manifests/1') == b'https'


def test_the_clusters_registry_answers_to_such_a_name_and_to_no_lookalike():
    refuse_pages({'Host': 'k3d-registry.localhost:5000'})
    for host in ('localhost.example.test:5000', 'notlocalhost:5000'):
        with pytest.raises(Refusal, match='answers only to the names'):
            refuse_pages({'Host': host})
