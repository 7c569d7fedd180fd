"""Other projects' client libraries beside a cluster: their tested versions, their adaptations and the undo."""

import asyncio
import importlib
import json
import os
import pkgutil
import re
import signal
import socket
import sys
from contextlib import ExitStack
from dataclasses import replace
from functools import cache, partial

import pytest

from kubeling.testing import Cluster, UsageError
from kubeling.testing.clients import library, selection
from tests.support.paths import ROOT
from tests.support.testing.objects import obj, pod

DECISION = next(ROOT.glob('docs/decisions/*-private-names-*.md')).read_text()
NAMES = ('kopf', 'kr8s', 'kubernetes', 'kubernetes_asyncio', 'lightkube')
REPLACED = (
    'kopf._core.actions.progression:_get_basetime',
    'kr8s:Api._instances',
    'kubernetes.config.kube_config:KUBE_CONFIG_DEFAULT_LOCATION',
    'kubernetes_asyncio.config.kube_config:KUBE_CONFIG_DEFAULT_LOCATION',
    'lightkube:KubeConfig.from_env.__func__.__defaults__',
)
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


@pytest.mark.parametrize('kept', ['client-certificate-data client-key-data', 'token'])
def test_the_administrators_kubeconfig_works_with_its_certificate_alone_and_with_its_token_alone(shared_cluster, kept):
    from kubernetes import client, config

    document = json.loads(shared_cluster.kubeconfig.read_text())
    [user] = document['users']
    user['user'] = {key: user['user'][key] for key in kept.split()}
    with config.new_client_from_config_dict(document) as api:
        found = client.AuthenticationV1Api(api).create_self_subject_review({}).status.user_info
        api.rest_client.pool_manager.clear()
    assert (found.username, found.groups) == ('kubernetes-admin', ['system:masters', 'system:authenticated'])


def test_the_certificate_of_the_administrators_kubeconfig_wins_over_another_token(shared_cluster):
    from kubernetes import client, config

    document = json.loads(shared_cluster.kubeconfig.read_text())
    document['users'][0]['user']['token'] = 'unknown-token'
    with config.new_client_from_config_dict(document) as api:
        found = client.AuthenticationV1Api(api).create_self_subject_review({}).status.user_info
        api.rest_client.pool_manager.clear()
    assert found.username == 'kubernetes-admin'


async def test_a_blocking_client_with_an_open_connection_is_refused_too(shared_cluster):
    from kubernetes import client, config

    with config.new_client_from_config() as api:
        await asyncio.to_thread(client.CoreV1Api(api).list_node)
        with pytest.raises(UsageError, match=r'test_clients\.py:\d+; call it through asyncio\.to_thread'):
            client.CoreV1Api(api).list_node()
        api.rest_client.pool_manager.clear()


def test_a_connection_to_the_cluster_of_an_earlier_test_is_refused_with_the_reason():
    with Cluster(nodes=0) as earlier:
        address = ('127.0.0.1', int(earlier.url.rpartition(':')[2]))
    with Cluster(nodes=0):
        with pytest.raises(ConnectionRefusedError, match="earlier test's cluster"):
            socket.create_connection(address)
        with socket.create_server(address):  # another server has taken the port
            socket.create_connection(address).close()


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


def library_of(name: str) -> library.Library:
    importlib.import_module(name)
    return importlib.import_module(f'kubeling.testing.clients.{name}').LIBRARY


@pytest.mark.parametrize('name', NAMES)
def test_the_installed_release_is_a_tested_one_and_the_manual_names_the_range(name):
    tested = library_of(name)
    assert not tested.needs_trial
    assert (
        f'| `{name}` | {tested.oldest} to {tested.newest} |'
        in (ROOT / 'docs/test/testing-your-operator.md').read_text()
    )


@pytest.mark.parametrize('name', re.findall(r'`([\w.]+:[\w.]+)`', DECISION))
def test_each_private_name_that_an_adaptation_uses_exists(name):
    assert pkgutil.resolve_name(name) is not None


@pytest.fixture
def next_releases(monkeypatch):
    """Makes every client library look like a release that was never tested."""
    for name in NAMES:
        library_of(name)
    monkeypatch.setattr(library, '_version', lambda _: '99.0')
    monkeypatch.setattr(selection, '_passed_trial', set())


async def test_a_new_release_that_behaves_as_before_is_taken(next_releases, tmp_path):
    (tmp_path / 'op.py').write_text(KOPF)
    async with Cluster(nodes=1) as cluster, cluster.run(tmp_path / 'op.py'):
        assert selection._passed_trial == set(NAMES) - {'kopf'}
        assert await by_kubernetes_asyncio() == await by_lightkube() == ['node-1']


def remembering(function):
    """An async function that keeps its results in a place that no adaptation knows."""
    results = {}

    async def call(**arguments):
        return results.setdefault(str(arguments), await function(**arguments))

    return call


CHANGES = {
    'kubernetes.config.load_kube_config': lambda load: partial(load, config_file=os.environ['KUBECONFIG']),
    'kubernetes_asyncio.config.load_kube_config': lambda load: partial(load, config_file=os.environ['KUBECONFIG']),
    'kr8s.asyncio.api': remembering,
    'lightkube.KubeConfig.from_env': cache,
}
"""For a function of each library, a change by which a new release would stay with another cluster."""


@pytest.mark.parametrize('function', CHANGES)
def test_a_new_release_that_stays_with_another_cluster_is_refused(
    shared_cluster, next_releases, monkeypatch, tmp_path, function
):
    name = function.partition('.')[0]
    monkeypatch.setattr(function, CHANGES[function](pkgutil.resolve_name(function)))
    refusal = f'{name} 99.0 could reach your own cluster.*(stayed with|Expected object).*\n.*pip install'
    with pytest.raises(UsageError, match=refusal), selection.pointing_at(tmp_path / 'config'):
        pass
    assert os.environ['KUBECONFIG'] == str(shared_cluster.kubeconfig)
    monkeypatch.setenv(library.UNTESTED, f'other,{name}')
    with selection.pointing_at(tmp_path / 'config'):
        assert os.environ['KUBECONFIG'] == str(tmp_path / 'config')


@pytest.mark.parametrize(
    ('missing', 'refusal'),
    [
        ('kopf._cogs.structs.credentials.Vault', 'could reach your own cluster'),
        ('kopf._core.actions.progression._get_basetime', 'patch_time=True'),
    ],
)
async def test_a_kopf_that_lacks_what_the_test_needs_is_refused(
    shared_cluster, monkeypatch, tmp_path, missing, refusal
):
    monkeypatch.delattr(missing)
    with pytest.raises(UsageError, match=refusal):
        async with shared_cluster.run(tmp_path / 'operator.py'):
            pass


def test_a_users_own_module_with_the_name_of_a_library_is_left_alone():
    own = replace(library_of('kr8s'), name='tests')
    assert not own.is_imported
    assert not own.needs_trial


@pytest.fixture
def no_cluster(monkeypatch):
    """Hides a shared cluster that earlier tests have started."""
    for name, empty in (('_kubeconfigs', {}), ('_points', []), ('_undo', ExitStack())):
        monkeypatch.setattr(selection, name, empty)


def adapted_state() -> list[object]:
    """Everything that an adaptation replaces."""
    values = [pkgutil.resolve_name(used) for used in REPLACED]
    return [os.getenv('KUBECONFIG'), *(dict(value) if isinstance(value, dict) else value for value in values)]


async def test_every_adaptation_is_undone(no_cluster, tmp_path, monkeypatch):
    library_of('kr8s')
    monkeypatch.setitem(sys.modules['kr8s'].Api._instances, 'of the user', {})
    (tmp_path / 'op.py').write_text(KOPF)
    before = adapted_state()
    async with Cluster(nodes=0) as cluster, cluster.run(tmp_path / 'op.py'):
        assert sum(now != then for now, then in zip(adapted_state(), before, strict=True)) == 1 + len(NAMES)
    assert adapted_state() == before


def test_blocks_may_end_in_any_order_and_a_late_import_follows(no_cluster, tmp_path, monkeypatch):
    library_of('kubernetes')
    monkeypatch.delitem(sys.modules, 'kubernetes.aio.config', raising=False)
    monkeypatch.setenv('KUBECONFIG', 'own')
    late = type(sys)('late')
    outer = selection.pointing_at(tmp_path / 'outer')
    outer.__enter__()
    late.KUBE_CONFIG_DEFAULT_LOCATION = os.environ['KUBECONFIG']
    monkeypatch.setitem(sys.modules, 'kubernetes.aio.config', late)
    with selection.pointing_at(tmp_path / 'inner'):
        outer.__exit__(None, None, None)
        assert late.KUBE_CONFIG_DEFAULT_LOCATION == os.environ['KUBECONFIG'] == str(tmp_path / 'inner')
    assert late.KUBE_CONFIG_DEFAULT_LOCATION == os.environ['KUBECONFIG'] == 'own'
