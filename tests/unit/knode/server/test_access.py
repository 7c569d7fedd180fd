"""Who may use the node's server: certificates, tokens, and what the API server says about both."""

from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
from aiohttp.test_utils import make_mocked_request

from kclient.errors import NotFound
from knode.node.config import NodeConfig
from knode.server.access import AccessControl, subresources


class Api:
    """A fake API that answers reviews. It knows one token, whose owner may read metrics."""

    def __init__(self) -> None:
        self.asked: list[str] = []

    async def get(self, resource, name):
        if name != 'present':
            raise NotFound({'code': 404})

    async def create(self, resource, obj):
        self.asked.append(resource.kind)
        spec = obj['spec']
        if resource.kind == 'TokenReview':
            known = spec['token'] == 'good'
            return {'status': {'authenticated': known, 'user': {'username': 'prom', 'groups': ['g']} if known else {}}}
        about = spec['resourceAttributes']
        allowed = (spec['user'], about['subresource'], about['verb'], about['name']) == ('prom', 'metrics', 'get', 'n')
        return {'status': {'allowed': allowed}}


@pytest.fixture
def ask(env):
    api = Api()

    def make(mode='Webhook'):
        config = NodeConfig(
            name='n',
            kubeconfig=Path('k'),
            data_dir=Path('d'),
            tls_cert=Path('c'),
            tls_key=Path('k'),
            client_ca=Path('a'),
            authorization_mode=mode,
        )
        return AccessControl(config, env, api)

    access = {}

    async def call(path, *, token='', subject=(), mode='Webhook', headers=()):
        access.setdefault(mode, make(mode))
        transport = mock.Mock()
        transport.get_extra_info = lambda name, default=None: (
            {'subject': [[pair] for pair in subject]} if name == 'peercert' else default
        )
        headers = dict(headers) | ({'Authorization': f'Bearer {token}'} if token else {})
        answer = await access[mode].refusal(make_mocked_request('GET', path, headers, transport=transport))
        return SimpleNamespace(status=200, text='') if answer is None else answer

    call.api = api
    return call


async def test_a_token_lets_its_owner_do_what_the_api_server_allows(ask):
    assert (await ask('/metrics/cadvisor', token='good')).status == 200
    refused = await ask('/exec/default/p/c', token='good')
    assert refused.status == 403
    assert refused.text == 'Forbidden (user=prom, verb=get, resource=nodes, subresource(s)=[proxy])\n'


async def test_a_token_needs_a_permission_for_healthz_too(ask):
    refused = await ask('/healthz', token='good')
    assert refused.text == 'Forbidden (user=prom, verb=get, resource=nodes, subresource(s)=[healthz proxy])\n'


async def test_a_websocket_needs_the_verb_create(ask):
    assert 'verb=create' in (await ask('/exec/default/p/c', token='good', headers={'Upgrade': 'websocket'})).text


async def test_an_unknown_client_is_unauthorized(ask):
    assert (await ask('/metrics')).status == 401
    assert (await ask('/metrics', token='bad')).status == 401
    assert (await ask('/healthz')).status == 401


async def test_review_results_are_cached_for_a_while(ask):
    for _ in range(3):
        await ask('/metrics', token='good')
    assert ask.api.asked == ['TokenReview', 'SubjectAccessReview']


async def test_the_api_server_and_system_masters_are_admitted_without_a_review(ask):
    masters = [('organizationName', 'system:masters'), ('commonName', 'admin')]
    assert (await ask('/exec/default/p/c', subject=masters)).status == 200
    assert (await ask('/pods', subject=[('commonName', 'kube-apiserver-kubelet-client')])).status == 200
    assert ask.api.asked == []


async def test_without_webhooks_other_tokens_and_certificates_are_refused(ask):
    assert (await ask('/metrics', token='good', mode='Certificate')).status == 401
    assert (await ask('/metrics', subject=[('commonName', 'prom')], mode='Certificate')).status == 403


@pytest.mark.parametrize(
    ('path', 'expected'),
    [
        ('/stats/summary', ('stats',)), ('/metrics/resource', ('metrics',)), ('/logs/', ('log',)),
        ('/checkpoint/default/p/c', ('checkpoint',)), ('/pods', ('pods', 'proxy')), ('/configz', ('configz', 'proxy')),
        ('/containerLogs/default/p/c', ('proxy',)), ('/run/default/p/c', ('proxy',)),
    ],
)  # fmt: skip
def test_a_path_is_authorized_as_a_subresource_of_the_node(path, expected):
    assert subresources(path) == expected


@pytest.mark.parametrize(
    ('name', 'group', 'path', 'status'),
    [
        ('system:node:present', 'system:nodes', '/v2/app/manifests/latest', 200),
        ('system:node:removed', 'system:nodes', '/v2/app/manifests/latest', 403),
        ('system:node:present', 'others', '/v2/app/manifests/latest', 403),
        ('system:node:present', 'system:nodes', '/pods', 403),
    ],
)
async def test_a_node_of_the_cluster_may_pull_from_the_registry_and_do_nothing_else(ask, name, group, path, status):
    answer = await ask(path, subject=[('commonName', name), ('organizationName', group)])
    assert answer.status == status, answer.text
