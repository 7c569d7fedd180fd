"""The default objects, against those that `scripts/generators/upstream_defaults.py` recorded.

Those of 1.33 and 1.34 are from a running kube-apiserver. Those of 1.35 and 1.36 are the roles and bindings in the tree
of OpenShift's fork, without its additions.
"""

import asyncio
import gzip
import json
import socket
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
from structlog.testing import capture_logs

from kapi.loops import endpoints, trust
from kapi.storage.urls import open_storage
from kcore import tasks
from kcore.meta.objects import Obj, key_of
from scripts.generators.upstream_defaults import TARGET, comparable
from tests.support.kapi.lockouts import dead_webhook

RBAC = '/apis/rbac.authorization.k8s.io/v1'
READER = f'{RBAC}/namespaces/kube-system/roles/extension-apiserver-authentication-reader'
TRUST = f'/api/v1/namespaces/{trust.NAMESPACE}/configmaps/{trust.NAME}'
CSR = 'system:certificates.k8s.io:certificatesigningrequests'
ADDED = {
    *((kind, 'system:kubeling:history') for kind in ('ClusterRole', 'ClusterRoleBinding')),
    *((kind, 'system:kubeling:log-search') for kind in ('ClusterRole', 'ClusterRoleBinding')),
    *((kind, 'system:kubeling:yaml') for kind in ('ClusterRole', 'ClusterRoleBinding')),
    *((kind, 'kubeling:node-simulator') for kind in ('ClusterRole', 'ClusterRoleBinding')),
    *((kind, 'kubeling:ingress') for kind in ('ClusterRole', 'ClusterRoleBinding')),
    *((kind, 'kubeling:gatewayclass-controller') for kind in ('ClusterRole', 'ClusterRoleBinding')),
    ('ClusterRole', 'system:kubeling:aggregate-to-admin'),
    ('ClusterRole', 'system:aggregated-metrics-reader'),
    ('ClusterRole', f'{CSR}:selfnodeserver'),
    ('ClusterRoleBinding', 'system:node-bootstrapper'),
    *(('ClusterRoleBinding', f'{CSR}:{role}') for role in ('nodeclient', 'selfnodeclient', 'selfnodeserver')),
}
"""The default objects that upstream lacks, as docs/reference/divergences.md declares them."""


@pytest.mark.parametrize('recorded', sorted(TARGET.iterdir()), ids=lambda path: path.name)
async def test_the_default_objects_equal_upstreams_rule_by_rule(serve: Any, recorded: Path) -> None:
    upstream = {(o['kind'], key_of(o)): o for o in json.loads(gzip.decompress(recorded.read_bytes()))}
    kinds = {kind for kind, _ in upstream}
    served: dict[tuple[str, str], Obj] = {}
    async with serve(kubernetes_version=recorded.name.removesuffix('.json.gz')) as world:
        api = await world.user('admin', 'system:masters')
        for resource in (k.resource for k in world.server.catalog if k.resource.kind in kinds):
            named = {'apiVersion': resource.api_version, 'kind': resource.kind}
            items = (await api.get(resource.path())).json['items']
            served |= {(resource.kind, key_of(o)): comparable(named | o) for o in items}
    with_devices = {(kind, 'kubeling:deviceclass-controller') for kind in ('ClusterRole', 'ClusterRoleBinding')}
    assert served.keys() == upstream.keys() | ADDED | (set() if recorded.name.startswith('1.33') else with_devices)
    for key, obj in upstream.items():
        assert served[key] == obj


async def test_a_later_release_adds_its_rights_and_removes_the_flow_schemas_that_nobody_took_over(
    serve: Any, env: Any
) -> None:
    schemas = '/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas'
    storage = open_storage('memory://', env)
    bundles = '/clusterrolebindings/system:cluster-trust-bundle-discovery'
    async with serve(storage, kubernetes_version='1.33') as world:
        api = await world.user('admin', 'system:masters')
        taken = {'metadata': {'annotations': {'apf.kubernetes.io/autoupdate-spec': 'false'}}}
        assert (await api.patch(f'{schemas}/endpoint-controller', taken)).status == 200
        assert (await api.get(f'{schemas}/workload-leader-election')).status == 200
        assert (await api.get(RBAC + bundles)).status == 404
    async with serve(storage, kubernetes_version='1.37') as world:
        api = await world.user('admin', 'system:masters')
        assert (await api.get(f'{schemas}/endpoint-controller')).status == 200
        assert (await api.get(f'{schemas}/workload-leader-election')).status == 404
        assert (await api.get(RBAC + bundles)).status == 200
        rules = (await api.get(f'{RBAC}/clusterroles/system:aggregate-to-edit')).json['rules']
        assert rules[-1]['resources'] == ['resourceclaims', 'resourceclaimtemplates']


async def test_a_second_start_writes_nothing(serve: Any, env: Any) -> None:
    storage = open_storage('memory://', env)
    async with serve(storage):
        before = await storage.current_revision()
        async with serve(storage):
            assert await storage.current_revision() == before


async def test_the_admin_of_a_namespace_reads_leases_and_uses_the_service_proxy(world: Any, api: Any) -> None:
    binding = {
        'metadata': {'name': 'b'},
        'roleRef': {'kind': 'ClusterRole', 'name': 'admin'},
        'subjects': [{'kind': 'User', 'name': 'ann'}],
    }
    assert (await api.post(f'{RBAC}/namespaces/default/rolebindings', binding)).status == 201
    await world.server.cache.fresh()
    ann = await world.user('ann')
    assert (await ann.get('/apis/coordination.k8s.io/v1/namespaces/default/leases')).status == 200
    assert (await ann.get('/api/v1/namespaces/default/pods')).status == 200
    assert (await ann.get('/api/v1/namespaces/default/services/none/proxy/')).status == 404


async def test_a_system_priority_class_cannot_be_deleted(api: Any) -> None:
    reply = await api.delete('/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical')
    assert reply.status == 403
    assert reply.json['message'].endswith('this is a system priority class and cannot be deleted')


async def restart_without(path, serve, env, client_config):
    """Start a server whose webhook gets each write, while a default object is missing. It is written afterwards."""
    hooks = '/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations'
    storage = open_storage('memory://', env)
    async with serve(storage) as world:
        api = await world.user('admin', 'system:masters')
        assert (await api.delete(path)).status == 200
        assert (await api.post(hooks, dead_webhook('*', client_config))).status == 201
    async with serve(storage) as world:
        api = await world.user('admin', 'system:masters')
        assert (await api.get(path)).status == 404
        await api.delete(f'{hooks}/down')
        await world.server.defaults.ensure()
        assert (await api.get(path)).status == 200


@pytest.mark.parametrize('path', [READER, '/api/v1/namespaces/default/services/kubernetes'])
async def test_a_webhook_that_is_down_delays_new_defaults_but_not_the_start(serve, env, path):
    await restart_without(path, serve, env, None)


async def test_a_start_stops_waiting_for_a_webhook_that_hangs(serve, env, monkeypatch):
    monkeypatch.setattr('kapi.loops.bootstrap.WEBHOOK_WAIT_S', 0.1)
    with socket.create_server(('127.0.0.1', 0)) as silent, capture_logs() as lines:
        await restart_without(READER, serve, env, {'url': f'https://127.0.0.1:{silent.getsockname()[1]}/'})
    assert 'default objects took too long and will be written later' in [line['event'] for line in lines]


async def change_of(api: Any, path: str, cause: Callable[[], Awaitable[object]]) -> Obj:
    """The next version of the object at `path` after `cause`."""
    collection, _, name = path.rpartition('/')
    async with api.watch(f'{collection}?watch=1&fieldSelector=metadata.name={name}') as event:
        await event()
        await cause()
        while (seen := await event())['type'] == 'DELETED':
            pass
    return seen['object']


async def test_a_running_server_restores_its_service(world: Any, api: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('kapi.loops.bootstrap.RESTORE_S', 0.01)
    path = '/api/v1/namespaces/default/services/kubernetes'
    loop = tasks.start_detached('defaults', world.server.background()['defaults']())
    restored = await change_of(api, path, lambda: api.delete(path))
    await tasks.stop(loop)
    assert restored['spec']['clusterIP'] == world.server.addresses.first_ip


async def test_a_running_server_publishes_a_renewed_ca(
    world: Any, api: Any, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(trust, 'PUBLISH_S', 0.01)
    (tmp_path / 'ca').write_text('old')
    (tmp_path / 'next').write_text('new')
    config = world.config.model_copy(update={'client_ca': tmp_path / 'ca'})
    loop = tasks.start_detached('trust', trust.keep(world.server.own, config, world.server.env.disk))
    published = await change_of(api, TRUST, lambda: asyncio.to_thread((tmp_path / 'next').replace, tmp_path / 'ca'))
    await tasks.stop(loop)
    assert published['data']['client-ca-file'] == 'new'


async def test_a_server_that_stopped_is_removed_from_the_endpoint_slices(world: Any, api: Any) -> None:
    slices = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices'
    own = world.server.own
    async with api.watch(f'{slices}?watch=1&fieldSelector=metadata.name=kubernetes-2') as event:
        loops = [tasks.start_detached('endpoints', endpoints.keep(own, f'127.0.0.1:{port}')) for port in (1, 2)]
        await event()
    for loop in loops:
        await tasks.stop(loop)
    await endpoints.leave(own, '127.0.0.1:2')
    assert [s['ports'][0]['port'] for s in (await api.get(slices)).json['items']] == [1]
