"""Objects that earlier releases stored, from manifests full of explicit zeros. Nothing rolls out or restarts."""

from __future__ import annotations

import gzip

import orjson
import pytest
import yaml

from kapi import kinds
from kapi.crd.registrar import CRD_PREFIX
from kapi.registry.earlier import EarlierObjects
from kapi.storage.urls import open_storage
from kcore.env import Env
from kcore.features.gates import DEFAULT
from kcore.meta.gvk import DEPLOYMENTS
from kubeling.testing import Cluster
from tests.support.paths import TESTS
from tests.support.releases import COMMITS, since

FILES = TESTS / 'golden' / 'objects'
STORED = {name: orjson.loads(gzip.decompress((FILES / f'{name}.json.gz').read_bytes())) for name in COMMITS}
MANIFESTS = [m for m in yaml.safe_load((FILES / 'manifests.yaml').read_text()) if m['kind'] != 'Lease']
KINDS = ('Pod', 'Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'ControllerRevision', 'Job')
WORKLOADS = ('deployment/web', 'statefulset/db', 'daemonset/agent')


async def upgrade(cluster: Cluster, release: str) -> None:
    cluster.manager.crash()
    cache = cluster._parts.api.server.cache
    for key, value in STORED[release].items():
        if cache.peek(key) is None:
            await cache.create(key, value.encode())
    cluster.manager.restart()
    await cluster.clock.advance('1m')


def running(objects) -> dict[str, tuple]:
    """The fields of the objects that a rollout or a restart would change."""
    return {
        f'{obj["kind"]}/{obj["metadata"]["name"]}': (
            obj['metadata']['uid'],
            obj['metadata'].get('generation'),
            [status['restartCount'] for status in obj.get('status', {}).get('containerStatuses', ())],
        )
        for obj in objects
        if obj['kind'] in KINDS
    }


async def now_running(cluster: Cluster) -> dict[str, tuple]:
    return running([obj for kind in KINDS for obj in await cluster.list(kind)])


@pytest.mark.kubeling
@pytest.mark.parametrize(
    ('release', 'keep', 'kubernetes'),
    [
        ('0.1.0', False, '1.33'),
        ('0.2.0', False, '1.37'),
        ('0.2.0', True, '1.33'),
        *((release, False, '1.37') for release in since('0.2.1')),
    ],
    ids=['0.1.0', '0.2.0 on one machine', '0.2.0 on several machines', *since('0.2.1')],
)
async def test_an_upgrade_and_unchanged_writes_change_nothing_that_runs(release, keep, kubernetes):
    async with Cluster(nodes=1, kubernetes=kubernetes, settings={'api': {'keep_stored_templates': keep}}) as cluster:
        await upgrade(cluster, release)
        before = await now_running(cluster)
        stored = running(map(orjson.loads, STORED[release].values()))
        # This simulated node never ran the stored pods, so it has started their containers once.
        assert {name: facts[:2] for name, facts in before.items()} == {name: f[:2] for name, f in stored.items()}
        assert 'hostNetwork' not in (await cluster.get('pod/alone'))['spec']
        assert (await cluster.get('lease/coarse'))['spec'] == {'renewTime': '2026-01-01T00:00:00.000000Z'}
        for target in WORKLOADS:
            assert ('hostNetwork' in (await cluster.get(target))['spec']['template']['spec']) is keep

        await cluster.apply(*MANIFESTS)
        for target in (*WORKLOADS, 'pod/alone', 'job/once', 'lease/coarse'):
            await cluster.patch(target, {'metadata': {'labels': {'seen': 'yes'}}})
        await cluster.client.update(DEPLOYMENTS, await cluster.get('deployment/web'))
        await cluster.clock.advance('1m')
        assert await now_running(cluster) == before

        for owned in await cluster.list('replicasets'):
            await cluster.delete(f'replicaset/{owned["metadata"]["name"]}')
        await cluster.clock.advance('1m')
        assert len(await cluster.list('replicasets')) == 1

        for target in WORKLOADS:  # the zero of a pointer is a real change
            await cluster.patch(target, {'spec': {'template': {'spec': {'automountServiceAccountToken': None}}}})
        await cluster.clock.advance('2m')
        pods = await cluster.list('pods', selector='app')
        assert ['automountServiceAccountToken' in pod['spec'] for pod in pods] == [False] * 3


@pytest.mark.kubeling
@pytest.mark.parametrize('release', ['0.1.0', '0.2.0', 'this one'])
async def test_a_move_to_the_newest_kubernetes_changes_nothing_that_runs(release):
    async with Cluster(nodes=1, kubernetes='1.33', settings={'api': {'keep_stored_templates': True}}) as cluster:
        if release in STORED:
            await upgrade(cluster, release)
        else:
            await cluster.apply(*MANIFESTS)
            await cluster.clock.advance('1m')
        before = await now_running(cluster)
        snapshot = cluster.snapshot()
    async with Cluster(snapshot=snapshot, kubernetes=DEFAULT.release) as moved:
        await moved.apply(*MANIFESTS)
        for target in (*WORKLOADS, 'pod/alone', 'job/once'):
            await moved.patch(target, {'metadata': {'labels': {'seen': 'yes'}}})
        await moved.clock.advance('1m')
        assert await now_running(moved) == before
        assert (await moved.get('node/node-1'))['status']['nodeInfo']['kubeletVersion'].startswith(
            f'v{DEFAULT.version}'
        )


@pytest.mark.kubeling
async def test_an_api_server_of_an_earlier_release_still_finds_the_template_that_it_stored():
    async with Cluster(nodes=1) as cluster:
        await upgrade(cluster, '0.2.0')
        await cluster.patch('deployment/web', {'spec': {'replicas': 2}})
        key = '/registry/apps/deployments/default/web'
        stored = await cluster._parts.api.server.cache.storage._inner.get(key)
        assert orjson.loads(stored.value)['spec']['template'] == orjson.loads(STORED['0.2.0'][key])['spec']['template']


async def test_an_object_that_has_no_normal_form_is_served_as_it_is_stored():
    storage = open_storage('memory://', Env.real())
    odd = b'{"apiVersion":"v1","kind":"Pod","metadata":{"name":"odd","namespace":"default"},"spec":1}'
    await storage.create('/registry/pods/default/odd', odd)
    assert (await EarlierObjects(storage, kinds.KINDS).get('/registry/pods/default/odd')).value == odd


@pytest.mark.kubeling
async def test_a_write_keeps_the_fields_that_an_earlier_definition_allowed():
    schema = {'type': 'object', 'properties': {'spec': {'type': 'object', 'additionalProperties': True}}}
    version = {'name': 'v1', 'served': True, 'storage': True, 'schema': {'openAPIV3Schema': schema}}
    names = {'kind': 'Box', 'plural': 'boxes'}
    definition = {
        'apiVersion': 'apiextensions.k8s.io/v1',
        'kind': 'CustomResourceDefinition',
        'metadata': {'name': 'boxes.example.com', 'uid': 'u'},
        'spec': {'group': 'example.com', 'scope': 'Namespaced', 'names': names, 'versions': [version]},
    }
    box = {'apiVersion': 'example.com/v1', 'kind': 'Box', 'metadata': {'name': 'a'}, 'spec': {'a': {'b': 1}}}
    async with Cluster(nodes=0) as cluster:
        await cluster._parts.api.server.cache.create(f'{CRD_PREFIX}boxes.example.com', orjson.dumps(definition))
        await cluster.eventually('crd/boxes.example.com', 'Established')
        await cluster.apply(box)
        await cluster.patch('box/a', {'spec': {'other': 1}})
        assert (await cluster.get('box/a'))['spec'] == {'a': {'b': 1}, 'other': 1}
