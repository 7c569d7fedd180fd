"""Foreign clients and operators beside a cluster in virtual time, and the assertions about them."""

import asyncio
import contextlib
import itertools
import ssl
from base64 import b64encode

import pytest
from aiohttp import web

from kclient.errors import ApiError, Forbidden
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.network.serving import serving_app
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.support.testing.objects import deployment, obj, pod, pod_spec


async def test_the_api_server_calls_a_webhook_of_the_test(cluster, tmp_path):
    async def deny(request):
        review = await request.json()
        return web.json_response({**review, 'response': {'uid': review['request']['uid'], 'allowed': False}})

    authority = Authority(tmp_path, Env.real())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    app = web.Application()
    tls.load_cert_chain(*authority.ensure(Leaf('hook', 'hook', serves=('127.0.0.1',))))
    app.router.add_post('/', deny)
    async with serving_app(Env.real().net, app, '127.0.0.1:0', tls) as (_, port):
        hook = {
            'name': 'a.example.com',
            'sideEffects': 'None',
            'admissionReviewVersions': ['v1'],
            'rules': [{'apiGroups': [''], 'apiVersions': ['v1'], 'operations': ['CREATE'], 'resources': ['secrets']}],
            'clientConfig': {
                'url': f'https://127.0.0.1:{port}/',
                'caBundle': b64encode(authority.certificate_pem).decode(),
            },
        }
        await cluster.apply(
            obj('ValidatingWebhookConfiguration', 'a', 'admissionregistration.k8s.io/v1', webhooks=[hook])
        )
        with pytest.raises(ApiError, match='denied the request'):
            await cluster.apply(obj('Secret', 'a'))


@pytest.mark.parametrize('pause_s', [0, 20])
async def test_a_hot_loop_does_not_settle(shared_cluster, pause_s):
    async def flap(client):
        for n in itertools.count():
            await client.patch(CONFIGMAPS, 'a', {'data': {'n': str(n)}}, shared_cluster.namespace)
            await asyncio.sleep(pause_s)

    await shared_cluster.apply(obj('ConfigMap', 'a'))
    async with shared_cluster.run(flap):
        with pytest.raises(AssertionError, match=r'did not settle.*\n +\d+ configmaps/test-\d+/a'):
            await shared_cluster.settles()
    await shared_cluster.settles()


async def test_the_never_assertion_catches_a_state_that_lasts_no_time(shared_cluster):
    async def blink(cluster):
        await asyncio.sleep(7)
        await cluster.apply(obj('ConfigMap', 'a'))
        await cluster.delete('cm/a')

    async with shared_cluster.run(blink):
        with pytest.raises(AssertionError, match=r'cm/a: exists was met after 7\.0s'):
            await shared_cluster.never('cm/a')


async def test_a_timeout_shows_the_exit_code_and_the_last_log_lines(cluster):
    await cluster.apply(deployment(1, logs='boom', run_for=0, exit_code=3), pod('well', logs='serving'))
    with pytest.raises(AssertionError, match=r'(?s)kctl why deployment/web:.*code 3.*boom'):
        await cluster.eventually('deployment/web', '{.status.readyReplicas}=2', within=25)
    with pytest.raises(AssertionError, match=r'(?s)kctl why pod/web-.*boom'):
        await cluster.clock.run_until(lambda: False, within=1)
    with pytest.raises(AssertionError, match=r'last log lines of pod/well, c:\n  serving'):
        await cluster.eventually('pod/well', 'Succeeded', within=1)
    with pytest.raises(AssertionError, match="did you mean 'web'"):
        await cluster.eventually('deployment/wbe', within=1)
    cluster.stores['store-1'].hang()
    with pytest.raises(AssertionError, match='was not met within 1s'):
        await cluster.eventually('pod/well', 'Succeeded', within=1)


async def test_a_failed_wait_shows_the_status_and_the_warnings(shared_cluster):
    await shared_cluster.apply(pod('p', pod_spec(nodeSelector={'no': 'node'})))
    with pytest.raises(AssertionError, match=r'(?s)within 5s.*phase: Pending.*Pod/p: FailedScheduling'):
        await shared_cluster.eventually('pod/p', 'Ready', within=5)


async def test_a_failed_wait_shows_the_refused_requests_that_the_operator_has_swallowed(shared_cluster):
    async def careless(client):
        for name in ('Bad_Name', 'Bad_Name', 'taken', 'taken'):
            with contextlib.suppress(ApiError):
                await client.create(CONFIGMAPS, {'metadata': {'name': name, 'namespace': shared_cluster.namespace}})

    async with shared_cluster.run(careless):
        with pytest.raises(AssertionError, match=r'of your code:\n  create configmaps: 422 [^\n]*Bad_Name[^\n]*$'):
            await shared_cluster.eventually(lambda: False, within=5)


async def test_leaked_objects_are_named_in_the_failure(shared_cluster):
    async def leak():
        async with shared_cluster.no_leaks(within=5, ignore=['*/wanted']):
            held = obj('ConfigMap', 'held', metadata={'finalizers': ['example.com/x']})
            await shared_cluster.apply(held, obj('Secret', 'lost'), obj('Secret', 'wanted'), pod('p'))
            await shared_cluster.delete('cm/held')
            await shared_cluster.delete('pod/p')

    with pytest.raises(AssertionError, match=r'block:\n.*/held: .* example.com/x\n.*/lost: .*no owner$'):
        await leak()
    await shared_cluster.patch('cm/held', {'metadata': {'finalizers': None}})


async def test_the_recorded_role_is_enough_and_allows_no_more(shared_cluster):
    cluster = shared_cluster
    namespace = shared_cluster.namespace

    async def operator(client):
        await client.patch(CONFIGMAPS, 'a', obj('ConfigMap', 'a'), namespace, kind='apply', field_manager='me')
        await client.delete(CONFIGMAPS, 'a', namespace)

    with pytest.raises(AssertionError, match='2 API calls exceed the budget of 1'), cluster.budget(1) as calls:
        await operator(cluster.client)
    role = calls.role('op')
    assert role['rules'] == [{'apiGroups': [''], 'resources': ['configmaps'], 'verbs': ['create', 'delete', 'patch']}]
    bound = {'roleRef': {'kind': 'Role', 'name': 'op'}, 'subjects': [{'kind': 'ServiceAccount', 'name': 'default'}]}
    await cluster.apply(str(role), obj('RoleBinding', 'op', role['apiVersion'], **bound))
    async with cluster.run(operator, service_account='default'):
        assert len(cluster.calls.where(user='system:serviceaccount:*')) == 2
    with pytest.raises(Forbidden):
        async with cluster.run(lambda client: client.list(SECRETS, namespace), service_account='default'):
            await cluster.eventually('cm/nothing')
