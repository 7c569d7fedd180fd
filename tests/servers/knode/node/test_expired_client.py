"""The API server's client of the agents, on a connection that outlives its certificate."""

from dataclasses import replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest

from kapi.server.kubelet import KubeletClient
from knode.node.config import NodeConfig
from knode.pods.metrics import KubeletMetrics
from knode.pods.workers import Workers
from knode.server.access import API_SERVER_CLIENT, AccessControl
from knode.server.api import NodeServer
from tests.support.certificates import DAY, Authority, certificate, new_key, pem, subject_of


class Agent:
    """A node's server whose clock can be set ahead, and the API server's client of it."""

    def __init__(self, env, directory):
        self.ahead = timedelta()
        self._authority = authority = Authority(directory)
        self._pair = directory / 'client.crt', directory / 'client.key'
        self.issue(DAY)
        cert, key = authority.issue('node', 'node')
        files = {'tls_cert': cert, 'tls_key': key, 'client_ca': authority.file}
        config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir=directory, listen='127.0.0.1:0', **files)
        clock = SimpleNamespace(wall=lambda: datetime.now(UTC) + self.ahead)
        access = AccessControl(config, replace(env, clock=clock), SimpleNamespace())
        stats = SimpleNamespace(registry=KubeletMetrics().registry, add_routes=lambda router: None, configz=self._fail)
        self.server = NodeServer(config, env, Workers(), stats, access)
        own = {'kubelet_client_cert': self._pair[0], 'kubelet_client_key': self._pair[1]}
        self.kubelets = KubeletClient(SimpleNamespace(**own, kubelet_ca=authority.file), env)

    async def _fail(self, request):
        raise AssertionError(request.path)

    def issue(self, lifetime):
        key = new_key()
        signed = {'issuer': self._authority.name, 'signer': self._authority.key, 'end': datetime.now(UTC) + lifetime}
        self._pair[0].write_bytes(pem(certificate(subject_of(API_SERVER_CLIENT), key, **signed)))
        self._pair[1].write_bytes(pem(key))

    async def ask(self):
        """The status of a response, and its header Connection."""
        async with self.kubelets.request('GET', f'https://127.0.0.1:{self.server.port}/pods') as response:
            await response.read()
            return response.status, response.headers.get('Connection')


@pytest.fixture
async def agent(env, tmp_path):
    made = Agent(env, tmp_path)
    await made.server.start()
    assert await made.ask() == (200, None)
    yield made
    await made.kubelets.close()
    await made.server.close()


async def test_an_open_connection_is_refused_and_closed_once_its_certificate_has_expired(agent):
    agent.ahead = 2 * DAY
    assert await agent.ask() == (401, 'close')


async def test_no_request_of_the_api_server_fails_after_its_certificate_was_renewed(agent):
    agent.issue(3 * DAY)
    agent.ahead = 2 * DAY
    assert await agent.ask() == (200, None)
