"""The API server takes its listener, and every client its connections, from `Env.net`. Nothing is patched."""

import asyncio
from dataclasses import replace

import pytest
from aiohttp import web

from kapi import app
from kapi.config import ApiConfig
from kapi.server.kubelet import KubeletClient
from kclient.api import Client
from kclient.errors import Forbidden
from kclient.kubeconfig import ClientConfig
from kcore import tasks
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS
from kcore.network.serving import serving_app
from kcore.sim import World
from tests.support.wire import awkward_json

API = '127.9.0.1'
HOOK = '127.9.0.2'
USER = '127.9.0.3'
HOOKS = replace(
    CONFIGMAPS,
    group='admissionregistration.k8s.io',
    plural='validatingwebhookconfigurations',
    kind='ValidatingWebhookConfiguration',
    namespaced=False,
)


@pytest.fixture
def config(authority, tmp_path) -> ApiConfig:
    (tmp_path / 'tokens').write_text('t,admin,1,"system:masters"\n')
    cert, key = authority.issue('server', 'kubernetes')
    return ApiConfig(
        listen=f'{API}:6443',
        advertise='127.9.0.9:443',
        tls_cert=cert,
        tls_key=key,
        storage='memory://',
        client_ca=authority.directory / 'ca.crt',
        token_auth_file=tmp_path / 'tokens',
    )


@pytest.fixture
def on():
    """A function that gives this machine's `Env` with the network of a simulated host."""
    world = World(1)
    return lambda host: replace(Env.real(), net=world.host(host).env.net)


async def test_client_server_and_webhook_talk_over_a_substituted_network(config, on):
    async def deny(request):
        review = await request.json()
        status = {'code': 403, 'reason': 'Forbidden', 'message': f'called from {request.remote}'}
        response = {'uid': review['request']['uid'], 'allowed': False, 'status': status}
        return await awkward_json(request, {**review, 'response': response})

    webhook = web.Application()
    webhook.router.add_post('/', deny)
    hook = {
        'name': 'a.b.test',
        'clientConfig': {'url': f'https://{HOOK}/'},
        'sideEffects': 'None',
        'admissionReviewVersions': ['v1'],
        'rules': [{'operations': ['DELETE'], 'apiGroups': [''], 'apiVersions': ['v1'], 'resources': ['configmaps']}],
    }
    ready = asyncio.Event()
    client = Client(ClientConfig((f'https://{API}:6443',), token='t', insecure=True), on(USER), user_agent='test')
    async with asyncio.TaskGroup() as group, serving_app(on(HOOK).net, webhook, f'{HOOK}:443'), client:
        running = group.create_task(app.run(config, on(API), ready.set))
        await ready.wait()
        await client.create(HOOKS, {'metadata': {'name': 'h'}, 'webhooks': [hook]})
        await client.create(CONFIGMAPS, {'metadata': {'name': 'c', 'namespace': 'default'}, 'data': {'a': '1'}})
        assert (await client.get(CONFIGMAPS, 'c', 'default'))['data'] == {'a': '1'}
        with pytest.raises(Forbidden, match=f'called from {API}'):
            await client.delete(CONFIGMAPS, 'c', 'default')
        await tasks.stop(running)


async def test_the_summary_of_a_full_node_is_read_whole(config, on):
    summary = {'pods': [{'name': f'pod-{n}', 'pad': str(n) * 400} for n in range(1_000)]}

    async def handle(request):
        return await awkward_json(request, summary)

    agent = web.Application()
    agent.router.add_get('/stats/summary', handle)
    kubelets = KubeletClient(config, on(API))
    async with serving_app(on(HOOK).net, agent, f'{HOOK}:10250'):
        assert await kubelets.summary({'status': {'addresses': [{'type': 'InternalIP', 'address': HOOK}]}}) == summary
        await kubelets.close()
