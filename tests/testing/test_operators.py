"""Foreign clients and operators beside a cluster in virtual time, and the assertions about them."""

from __future__ import annotations

import asyncio
import itertools
import os
import signal
import ssl
import sys
from base64 import b64encode

import pytest
from aiohttp import web

from kclient.errors import ApiError, Forbidden
from kcore.env import Env
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.network.serving import serving
from kctl.local.pki import Authority, Leaf
from kctl.testing import CommandFailed, UsageError
from tests.testing.objects import obj, pod, pod_spec

KOPF = """
import kopf

@kopf.on.create('configmaps', labels={'mine': kopf.PRESENT})
def created(retry, patch, **_):
    if retry < 2:
        raise kopf.TemporaryError('later', delay=600)
    patch['data'] = {'tries': str(retry + 1)}
"""


async def by_kr8s():
    import kr8s.asyncio

    api = await kr8s.asyncio.api()
    try:
        return [node.name async for node in api.get('nodes')]
    finally:
        await api._session.aclose()


async def by_lightkube():
    from lightkube import AsyncClient, KubeConfig
    from lightkube.resources.core_v1 import Node

    client = AsyncClient(KubeConfig.from_file(os.environ['KUBECONFIG']), trust_env=False)
    try:
        return [node.metadata.name async for node in client.list(Node)]
    finally:
        await client.close()


async def by_kubernetes_asyncio():
    from kubernetes_asyncio import client, config

    async with await config.new_client_from_config() as api:
        return [node.metadata.name for node in (await client.CoreV1Api(api).list_node()).items]


KR8S_LEAKS = pytest.mark.filterwarnings('ignore:Implicitly cleaning up <_TemporaryFileWrapper:ResourceWarning')
"""kr8s never closes the files into which it copies certificates, and Python 3.14 warns about that."""


@pytest.mark.parametrize('nodes', [pytest.param(by_kr8s, marks=KR8S_LEAKS), by_lightkube, by_kubernetes_asyncio])
async def test_time_stands_still_during_a_request_on_a_real_socket(shared_cluster, nodes, monkeypatch):
    monkeypatch.setattr('kcore.sim.outside.JOB_S', 60)
    before = shared_cluster.clock.now()
    assert await nodes() == ['node-1', 'node-2']
    assert shared_cluster.clock.now() == before


async def test_lightkube_ignores_the_service_account_of_a_ci_pod(shared_cluster, tmp_path, monkeypatch):
    from lightkube import KubeConfig

    for name in ('token', 'namespace'):
        (tmp_path / name).write_text('ci')
    monkeypatch.setattr(KubeConfig.from_env.__func__, '__defaults__', (tmp_path, 'unused'))
    async with shared_cluster.run(asyncio.sleep(0)):
        assert KubeConfig.from_env().get().cluster.server == shared_cluster.url


async def test_a_blocking_client_on_the_loop_is_an_error_instead_of_a_deadlock(shared_cluster):
    from kubernetes import client, config

    with config.new_client_from_config() as api:
        with pytest.raises(UsageError, match='to_thread'):
            client.CoreV1Api(api).list_node()
        assert (await asyncio.to_thread(client.CoreV1Api(api).list_node)).items
        api.rest_client.pool_manager.clear()


async def test_kopf_retries_in_virtual_time_and_its_end_spares_the_cluster(cluster, tmp_path):
    (tmp_path / 'op.py').write_text(KOPF)
    on_interrupt = signal.getsignal(signal.SIGINT)
    async with cluster.run(tmp_path / 'op.py'):
        assert signal.getsignal(signal.SIGINT) == on_interrupt
        await cluster.apply(obj('ConfigMap', 'a', metadata={'labels': {'mine': ''}}), pod('p'))
        await cluster.eventually('cm/a', '{.data.tries}=3', within='21m')
        assert cluster.clock.monotonic() >= 1200
        assert len(cluster.calls.where(verb='watch', resource='configmaps')) == 1, 'bookmarks keep its watch alive'
    await cluster.delete('pod/p')
    await cluster.eventually('pod/p', 'deleted')


async def test_a_program_may_wait_for_the_cluster(shared_cluster):
    await shared_cluster.apply(pod('p', ready_after='0.3'))
    assert 'condition met' in await shared_cluster.kubectl('wait', '--for=condition=Ready', 'pod/p')


async def test_the_api_server_calls_a_webhook_of_the_test(cluster, tmp_path):
    async def deny(request):
        review = await request.json()
        return web.json_response({**review, 'response': {'uid': review['request']['uid'], 'allowed': False}})

    authority, tls, app = Authority(tmp_path, Env.real()), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), web.Application()
    tls.load_cert_chain(*authority.ensure(Leaf('hook', 'hook', serves=('127.0.0.1',))))
    app.router.add_post('/', deny)
    async with serving(Env.real().net, app, '127.0.0.1:0', tls) as (_, port):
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


async def fails_later():
    await asyncio.sleep(10)
    raise ZeroDivisionError


@pytest.mark.parametrize(
    ('operator', 'error'),
    [
        (fails_later, ZeroDivisionError),
        (lambda stop: 1 / 0, ZeroDivisionError),
        ([sys.executable, '-c', 'exit(3)'], CommandFailed),
        (lambda api: None, UsageError),
        ('./manager', UsageError),
    ],
)
async def test_the_error_of_an_operator_ends_the_wait(shared_cluster, operator, error):
    with pytest.raises(error):
        async with shared_cluster.run(operator):
            await shared_cluster.eventually('cm/nothing')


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


async def test_never_sees_a_state_that_lasts_no_time(shared_cluster):
    async def blink(cluster):
        await asyncio.sleep(7)
        await cluster.apply(obj('ConfigMap', 'a'))
        await cluster.delete('cm/a')

    async with shared_cluster.run(blink):
        with pytest.raises(AssertionError, match=r'cm/a: exists was met after 7\.0s'):
            await shared_cluster.never('cm/a')


async def test_a_failed_wait_shows_the_status_and_the_warnings(shared_cluster):
    await shared_cluster.apply(pod('p', pod_spec(nodeSelector={'no': 'node'})))
    with pytest.raises(AssertionError, match=r'(?s)within 5s.*phase: Pending.*Pod/p: FailedScheduling'):
        await shared_cluster.eventually('pod/p', 'Ready', within=5)


async def test_leaks_are_named(shared_cluster):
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
    cluster, namespace = shared_cluster, shared_cluster.namespace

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
