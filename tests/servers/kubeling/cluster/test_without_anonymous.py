"""Our own clients use their certificates where an API server refuses anonymous requests."""

import ssl

import pytest
from aiohttp import web

from kclient.blocking.jointokens import public_kubeconfig
from kcore.env import Env
from kcore.network.tls import Identity
from knode.agent.discovery import INFO_PATH, Invitation, JoinError, discover_cluster
from knode.agent.join import Credentials
from kubeling.cluster.machines.roster import survey
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.reports.checks import check_of
from kubeling.cluster.reports.health import Part, State
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

ENV = Env.real()


class Api:
    """An API server that has lost its store, and admits either clients with a certificate or anonymous ones."""

    def __init__(self, layout: Layout) -> None:
        self.layout = layout
        self.authority = (layout.pki / 'ca.crt').read_text()
        self.is_for_anonymous = False
        self.refusal = 401
        self.port = 0

    @property
    def url(self) -> str:
        return f'https://127.0.0.1:{self.port}'

    async def handle(self, request: web.BaseRequest) -> web.Response:
        if bool(request.get_extra_info('peercert')) == self.is_for_anonymous:
            return web.json_response({'kind': 'Status', 'code': self.refusal, 'message': 'no'}, status=self.refusal)
        if request.path == INFO_PATH:
            return web.json_response({'data': {'kubeconfig': public_kubeconfig([self.url], self.authority.encode())}})
        return web.Response(status=500)


@pytest.fixture
async def server(tmp_path):
    layout = Layout(tmp_path, ClusterSettings(stores=1, nodes=1))
    ClusterPlan(layout, ENV).prepare()
    api = Api(layout)
    pair = layout.pki / 'api-1.crt', layout.pki / 'api-1.key'
    tls = Identity(ENV, pair, (layout.pki / 'ca.crt',), client_certificates=ssl.CERT_OPTIONAL)
    runner = web.ServerRunner(web.Server(api.handle))
    await runner.setup()
    await web.TCPSite(runner, '127.0.0.1', 0, ssl_context=tls.server()).start()
    [(_, api.port)] = runner.addresses
    yield api
    await runner.cleanup()


@pytest.mark.parametrize('refusal', [401, 403])
async def test_a_refusal_of_a_health_check_is_not_taken_for_readiness(server, refusal):
    server.refusal = refusal
    check = check_of(Part('API server', 'api', ('127.0.0.1', server.port), 'api-1'), server.layout, ENV)
    finding = await check._ask()
    await check.aclose()
    assert finding.state == State.UNREADY


@pytest.mark.parametrize(('is_for_anonymous', 'refusal'), [(False, 401), (False, 403), (True, 401)])
async def test_a_survey_gets_its_answer_with_or_without_a_certificate(server, is_for_anonymous, refusal):
    server.is_for_anonymous = is_for_anonymous
    server.refusal = refusal
    assert list(await survey(server.layout, [server.url], server.authority, ENV)) == [server.url]


async def test_a_machine_that_needs_a_certificate_and_has_none_gets_no_answer(server):
    server.layout.kubeconfig.unlink()
    assert await survey(server.layout, [server.url], server.authority, ENV) == {}


async def test_a_failed_join_names_the_path_to_allow(server):
    with pytest.raises(JoinError, match=f'refuses the anonymous request .* allow it for {INFO_PATH}'):
        await discover_cluster(Invitation((server.url,), 'abcdef.0123456789abcdef'), ENV)


@pytest.mark.parametrize(('is_for_anonymous', 'refusal'), [(False, 401), (True, 403)])
async def test_a_joined_node_follows_the_authority(server, monkeypatch, is_for_anonymous, refusal):
    server.is_for_anonymous = is_for_anonymous
    server.refusal = refusal
    pki = server.layout.pki
    node = Credentials(ENV, server.layout.data, 'n', '127.0.0.1')
    node.pair('client')[0].write_bytes((pki / 'admin.key').read_bytes() + (pki / 'admin.crt').read_bytes())
    node.write_kubeconfig([server.url])
    monkeypatch.setattr(node, 'due', list)
    server.authority += (pki / 'front-proxy-ca.crt').read_text()
    await node.renew()
    assert node.authority.read_text() == server.authority
