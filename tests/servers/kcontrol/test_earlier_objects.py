"""Objects that earlier releases stored, from manifests full of explicit zeros. Nothing rolls out or restarts."""

from contextlib import suppress

import orjson
import pytest
import yaml

from kapi.crd.registrar import CRD_PREFIX
from kapi.migrations.forms import OldForms
from kapi.migrations.unconverted import Unconverted
from kapi.release import record
from kapi.storage.base import StorageUnavailable
from kapi.storage.cache import REGISTRY
from kcore.features.gates import DEFAULT
from kcore.meta.gvk import DEPLOYMENTS
from kubeling.testing import Cluster
from tests.support.kapi.stored import FILES, STORED, fill, migrate
from tests.support.releases import since

MANIFESTS = [m for m in yaml.safe_load((FILES / 'manifests.yaml').read_text()) if m['kind'] != 'Lease']
KINDS = ('Pod', 'Deployment', 'ReplicaSet', 'StatefulSet', 'DaemonSet', 'ControllerRevision', 'Job')
WORKLOADS = ('deployment/web', 'statefulset/db', 'daemonset/agent')


async def upgrade(cluster: Cluster, release: str | None = None, *, converts: bool = True) -> None:
    """Start the control plane again, with the objects of a release.

    Without `converts`, the API server leaves the store alone and converts each read, as that of 0.8.0 does.
    """
    api = cluster._parts.api
    server = api.server
    cluster.manager.crash()
    api.crash()
    if release:
        await fill(server.storage, release)
    if converts:
        await server.migrate()
    else:
        as_stored = server.config.keep_stored_templates and server.gates.release == '1.33'
        server.cache.storage = Unconverted(server.storage, OldForms(server._built_in), REGISTRY, as_stored=as_stored)
    await server.cache.load()
    api.restart()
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
        ('0.2.0', True, '1.37'),
        *((release, False, '1.37') for release in since('0.2.1')),
    ],
    ids=[
        '0.1.0',
        '0.2.0 on one machine',
        '0.2.0 on several machines',
        '0.2.0 on several, after a move',
        *since('0.2.1'),
    ],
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
            is_as_stored = 'hostNetwork' in (await cluster.get(target))['spec']['template']['spec']
            assert is_as_stored is (keep and kubernetes == '1.33')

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
        await upgrade(moved)
        await moved.apply(*MANIFESTS)
        for target in (*WORKLOADS, 'pod/alone', 'job/once'):
            await moved.patch(target, {'metadata': {'labels': {'seen': 'yes'}}})
        await moved.clock.advance('1m')
        assert await now_running(moved) == before
        assert (await moved.get('node/node-1'))['status']['nodeInfo']['kubeletVersion'].startswith(
            f'v{DEFAULT.version}'
        )


class OneWrite:
    """A storage whose server dies while it writes. Of its concurrent updates, only that of `key` arrives."""

    def __init__(self, storage, key):
        self._storage = storage
        self._key = key

    def __getattr__(self, name):
        return getattr(self._storage, name)

    async def update(self, key, change, **options):
        if key == self._key:
            await self._storage.update(key, change, **options)
        raise StorageUnavailable


@pytest.mark.kubeling
@pytest.mark.parametrize('backwards', [False, True], ids=['owners first', 'owners last'])
@pytest.mark.parametrize(('keep', 'kubernetes'), [(False, '1.33'), (False, '1.37'), (True, '1.33')])
async def test_a_pass_that_is_cut_after_each_write_beside_running_controllers_starts_no_rollout(
    keep, kubernetes, backwards
):
    async with Cluster(nodes=1, kubernetes=kubernetes, settings={'api': {'keep_stored_templates': keep}}) as cluster:
        await upgrade(cluster, '0.2.0', converts=False)
        server = cluster._parts.api.server
        before = await now_running(cluster)
        for key in sorted(STORED['0.2.0'], reverse=backwards):
            with suppress(StorageUnavailable):
                await migrate(OneWrite(server.storage, key), server.gates, keep_stored_templates=keep)
            await cluster.clock.advance('10s')
            assert await now_running(cluster) == before, key
            assert (await record.unconverted(server.storage))[0] == REGISTRY
        await upgrade(cluster)
        assert await now_running(cluster) == before
        assert (await record.unconverted(server.storage))[0] == ('/registry/apps/' if keep else '')


@pytest.mark.kubeling
async def test_a_write_leaves_a_kept_template_for_the_other_api_servers_as_it_is_stored():
    async with Cluster(nodes=1, settings={'api': {'keep_stored_templates': True}}) as cluster:
        await upgrade(cluster, '0.2.0')
        await cluster.patch('deployment/web', {'spec': {'replicas': 2}})
        key = '/registry/apps/deployments/default/web'
        stored = await cluster._parts.api.server.storage.get(key)
        assert stored.value.startswith(b'{"apiVersion"')
        assert orjson.loads(stored.value)['spec']['template'] == orjson.loads(STORED['0.2.0'][key])['spec']['template']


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
        cluster._parts.api.crash()
        await cluster._parts.api.server.storage.create(f'{CRD_PREFIX}boxes.example.com', orjson.dumps(definition))
        await upgrade(cluster)
        await cluster.eventually('crd/boxes.example.com', 'Established')
        await cluster.apply(box)
        await cluster.patch('box/a', {'spec': {'other': 1}})
        assert (await cluster.get('box/a'))['spec'] == {'a': {'b': 1}, 'other': 1}
