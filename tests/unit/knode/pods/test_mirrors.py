"""The mirror pods of static pods and of the cluster's components, in virtual time."""

import asyncio
import contextlib
from datetime import UTC, datetime
from types import SimpleNamespace

import pytest

from kclient.store import Store
from kcore.contracts.components import BUILT_IN_IMAGE, Run, Runs
from kcore.meta.objects import get_condition
from kcore.sim import World
from kcore.tasks import start_detached, stop
from knode.pods.static import components
from knode.pods.static.manifest import HASH, MIRROR, static_pod
from knode.pods.static.mirrors import Mirrors

NODE = {'metadata': {'name': 'n1', 'uid': 'node'}}


def static(image='app:1'):
    text = (
        f'{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{{name: c, image: "{image}"}}]}}}}'
    )
    return static_pod(text.encode(), 'p.yaml', 'n1', datetime(2026, 1, 1, tzinfo=UTC))


class Api:
    """The API's pods, as client, informer and status writer of `Mirrors`."""

    def __init__(self):
        self.world = World(1)
        self.env = self.world.host('n').env
        self.store = Store({})
        self.node = NODE
        self.handlers = []
        self.writes = []
        self.statuses = []

    def on_change(self, handler):
        self.handlers.append(handler)

    async def synced(self):
        return

    def tell(self, old, new):
        for handler in self.handlers:
            handler(old, new)

    async def create(self, resource, pod):
        self.writes.append('create')
        made = pod | {'metadata': pod['metadata'] | {'uid': f'm{len(self.writes)}', 'resourceVersion': '1'}}
        self.tell(self.store.put(made), made)

    async def delete(self, resource, name, namespace, **options):
        old = self.store.remove(f'{namespace}/{name}')
        self.writes.append('delete' if options == {'grace_period_s': 0, 'uid': old['metadata']['uid']} else options)
        self.tell(old, None)

    def push(self, pod, status, *, finished):
        self.statuses.append((pod['metadata']['uid'], status, finished))

    async def shown(self):
        """The uids of the static pods that have a mirror, a minute later."""
        await asyncio.sleep(60)
        return [pod['metadata'].get('annotations', {}).get(MIRROR) for pod in self.store.list()]

    def run(self, script):
        async def main():
            mirrors = Mirrors(self, self.env, self, self, lambda: self.node)
            task = start_detached('mirrors', mirrors.run())
            try:
                await script(mirrors)
            finally:
                await stop(task)

        self.world.run(main())


@pytest.fixture
def api():
    return Api()


def test_a_mirror_follows_its_manifest_and_comes_back_with_its_status_when_it_is_deleted(api):
    async def script(mirrors):
        first, second = static(), static('app:2')
        api.node = None
        mirrors.keep(first)
        mirrors.push(first, 'running', finished=True)
        assert await api.shown() == []
        api.node = NODE
        assert await api.shown() == [first['metadata']['annotations'][HASH]]
        api.tell(api.store.remove('default/p-n1'), None)
        await api.shown()
        [mirror] = api.store.list()
        api.tell(mirror, mirror)
        assert api.statuses == [('m1', 'running', False), ('m2', 'running', False)]

        mirrors.keep(second)
        mirrors.push(second, 'new', finished=False)
        mirrors.push(first, 'late', finished=True)
        mirrors.drop(first)
        assert await api.shown() == [second['metadata']['uid']]
        assert api.statuses[2:] == [('m4', 'new', False)]
        mirrors.settle()
        mirrors.drop(second)
        assert await api.shown() == []
        assert api.writes == ['create', 'create', 'delete', 'create', 'delete']

    api.run(script)


def test_a_mirror_without_a_manifest_is_deleted_only_when_all_manifests_are_known(api):
    async def script(mirrors):
        await api.create(None, {'metadata': {'name': 'old', 'namespace': 'default', 'annotations': {MIRROR: 'x'}}})
        assert await api.shown() == ['x']
        mirrors.settle()
        assert await api.shown() == []

    api.run(script)


def test_a_mirror_that_is_being_deleted_is_replaced_at_once(api):
    async def script(mirrors):
        mirrors.keep(static())
        await api.shown()
        [mirror] = api.store.list()
        mirror['metadata']['deletionTimestamp'] = '2026-01-01T00:00:00Z'
        api.tell(mirror, mirror)
        await api.shown()
        assert api.writes == ['create', 'delete', 'create']

    api.run(script)


def test_a_pod_of_the_api_with_the_name_of_a_static_pod_is_left_alone(api):
    async def script(mirrors):
        await api.create(None, {'metadata': {'name': 'p-n1', 'namespace': 'default'}})
        mirrors.keep(static())
        mirrors.push(static(), 'of the static pod', finished=False)
        mirrors.push(api.store.list()[0], 'its own', finished=True)
        mirrors.settle()
        assert (await api.shown(), api.writes, api.statuses) == ([None], ['create'], [('m1', 'its own', True)])

    api.run(script)


def runs(name='agent', package='knode', restarts=0, previous=None, **latest):
    return Runs(name, 'component', package, 'log', restarts, Run('T1', 0, 0, **latest), previous)


@pytest.mark.parametrize(
    ('latest', 'state', 'ready', 'since', 'last_reason'),
    [
        ({}, 'running', False, 'T1', 'Error'),
        ({'ready': 'T2'}, 'running', True, 'T2', 'Error'),
        ({'ready': 'T2', 'finished': 'T3'}, 'terminated', False, 'T3', 'Completed'),
        ({'ready': 'T2', 'finished': 'T3', 'exit_code': 1}, 'waiting', False, 'T3', 'Error'),
    ],
)
def test_a_component_is_ready_from_when_it_serves_until_it_ends(*, latest, state, ready, since, last_reason):
    status = components.status(runs(restarts=1, previous=Run('T0', 0, 0, '', 'T1', 9), **latest), '10.0.0.1')
    [container] = status['containerStatuses']
    assert ([*container['state']], container['ready'], container['started']) == ([state], ready, state == 'running')
    assert (container['restartCount'], container['lastState']['terminated']['reason']) == (1, last_reason)
    assert get_condition({'status': status}, 'Ready') == {
        'type': 'Ready',
        'status': str(ready),
        'lastTransitionTime': since,
    }


def test_each_record_of_a_component_has_a_pod_and_a_built_in_pod_shows_one_that_serves(api, tmp_path, monkeypatch):
    told = []
    disk = api.env.disk
    mirrors = SimpleNamespace(
        keep=lambda pod: told.append(('keep', pod['metadata']['name'], pod['metadata']['labels']['tier'])),
        drop=lambda pod: told.append(('drop', pod['metadata']['name'])),
        push=lambda pod, status, finished: told.append(
            (pod['metadata']['name'], status['containerStatuses'][0]['ready'])
        ),
    )
    shown = components.ComponentPods(api.env, tmp_path, 'n1', '10.0.0.1', mirrors)
    shown.follow(api)
    containers = [{'name': 'dns', 'image': f'{BUILT_IN_IMAGE}knode'}]
    part = {'metadata': {'name': 'dns', 'namespace': 'kube-system', 'uid': 'u'}, 'spec': {'containers': containers}}

    async def news():
        await asyncio.sleep(components.RESCAN_S + 1)
        taken = told[:]
        told.clear()
        return taken

    async def script(_):
        unwatched = contextlib.nullcontext(SimpleNamespace(changed=asyncio.Event()))
        monkeypatch.setattr(components, 'DirectoryWatch', lambda path: unwatched)
        runs('api', 'kapi').save(disk, tmp_path / 'api.json')
        runs('draft').save(disk, tmp_path / 'draft.tmp')
        api.tell(None, part)
        task = start_detached('components', shown.run())
        assert await news() == [('keep', 'api-n1', 'control-plane'), ('api-n1', False)]
        assert [shown.find(*key.split('/')) for key in ('kube-system/dns', 'default/api-n1', 'kube-system/x')] == [
            None
        ] * 3
        assert shown.find('kube-system', 'api-n1').package == 'kapi'

        runs('a').save(disk, tmp_path / 'a.json')
        runs('b', ready='T2').save(disk, tmp_path / 'b.json')
        disk.remove(tmp_path / 'api.json')
        pods = [('keep', 'a-n1', 'node'), ('a-n1', False), ('keep', 'b-n1', 'node'), ('b-n1', True)]
        assert await news() == [*pods, ('drop', 'api-n1'), ('dns', True)]
        assert shown.find('kube-system', 'dns').component == 'dns'
        api.tell(part, part)
        assert await news() == []
        api.tell(part, part | {'metadata': part['metadata'] | {'uid': 'new'}})
        runs('a', ready='T2').save(disk, tmp_path / 'a.json')
        assert await news() == [('dns', True), ('keep', 'a-n1', 'node'), ('a-n1', True), ('dns', True)]
        ends = [
            part | {'status': {'phase': 'Failed'}},
            part | {'metadata': part['metadata'] | {'deletionTimestamp': 'T'}},
        ]
        for end in (*ends, None):
            api.tell(part, end)
            assert shown.find('kube-system', 'dns') is None
        await stop(task)

    api.run(script)
