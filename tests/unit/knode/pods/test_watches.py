"""Watches of mounted objects: shared, bounded, ended when nobody follows."""

import asyncio
import contextlib

import pytest

from kclient.model import ObjectList, WatchEvent
from kclient.progress import Progress
from kclient.reflector import INITIAL_END
from kcore.meta.gvk import CONFIGMAPS, SECRETS
from kcore.tasks import start_detached, stop
from knode.pods import watches
from knode.pods.objects import ROOT_CA, ApiObjects
from knode.pods.watches import ObjectWatches


class Api:
    """A fake API that knows the open watches, and the events that are still to be sent."""

    def __init__(self, env):
        self.progress = Progress()
        self.env = env
        self.open: dict[str, asyncio.Queue[WatchEvent]] = {}
        self.begun = 0
        self.failing_since = {}
        self.listed = []

    async def list(self, *_, **__):
        return ObjectList(self.listed, '9')

    async def watch(self, resource, namespace, *, field_selector, metadata_only, initial_events, **_):
        assert metadata_only
        assert initial_events or self.listed
        name = f'{resource.plural}/{namespace}/{field_selector.removeprefix("metadata.name=")}'
        queue = self.open[name] = asyncio.Queue()
        self.begun += 1
        try:
            yield WatchEvent('BOOKMARK', {'metadata': {'resourceVersion': '1', 'annotations': {INITIAL_END: 'true'}}})
            while True:
                yield await queue.get()
        finally:
            del self.open[name]

    def change(self, name, version, kind='MODIFIED'):
        _, namespace, short = name.split('/')
        meta = {'name': short, 'namespace': namespace, 'uid': 'u', 'resourceVersion': version}
        self.open[name].put_nowait(WatchEvent(kind, {'metadata': meta}))


A = (CONFIGMAPS, 'default', 'a')
B = (SECRETS, 'default', 'b')


@pytest.fixture
async def api(env):
    return Api(env)


@pytest.fixture
async def followed(api):
    made = ObjectWatches(api)
    running = start_detached('watches', made.run())
    yield made
    with contextlib.suppress(asyncio.CancelledError):
        await stop(running)
    assert not api.open


async def test_pods_share_a_watch_and_it_ends_with_the_last_of_them(api, followed, eventually):
    changes: list[tuple[str, str]] = []

    def one(ref, version):
        changes.append(('one', version))

    def two(ref, version):
        changes.append(('two', version))

    followed.follow(frozenset({A}), one)
    await eventually(lambda: [*api.open] == ['configmaps/default/a'])
    api.change('configmaps/default/a', '5', 'ADDED')
    await eventually(lambda: changes == [('one', '5')])
    followed.follow(frozenset({A, B}), two)  # what the watch has already seen it is told at once
    assert changes == [('one', '5'), ('two', '5')]
    await eventually(lambda: len(api.open) == 2)
    api.change('configmaps/default/a', '6')
    await eventually(lambda: changes[2:] == [('one', '6'), ('two', '6')])
    followed.follow(frozenset(), one)
    api.change('configmaps/default/a', '7')
    await eventually(lambda: changes[4:] == [('two', '7')])
    followed.follow(frozenset({B}), two)
    await eventually(lambda: [*api.open] == ['secrets/default/b'])
    followed.follow(frozenset(), two)
    await eventually(lambda: not api.open)
    assert api.begun == 2
    assert not followed.watched


async def test_a_watch_reports_no_deletion_but_reports_the_recreated_object(api, followed, eventually):
    changes: list[str] = []
    followed.follow(frozenset({A}), lambda ref, version: changes.append(version))
    await eventually(lambda: api.open)
    api.change('configmaps/default/a', '5', 'ADDED')
    api.change('configmaps/default/a', '6', 'DELETED')
    api.change('configmaps/default/a', '7', 'ADDED')
    await eventually(lambda: changes == ['5', '7'])


async def test_beyond_the_limit_an_object_waits_for_a_free_watch(api, followed, eventually, monkeypatch):
    monkeypatch.setattr(watches, 'WATCHES_MAX', 1)
    pods = [lambda ref, version: None, lambda ref, version: None]
    followed.follow(frozenset({A}), pods[0])
    followed.follow(frozenset({B}), pods[1])
    await eventually(lambda: [*api.open] == ['configmaps/default/a'])
    followed.follow(frozenset(), pods[0])
    await eventually(lambda: [*api.open] == ['secrets/default/b'])


async def test_the_root_ca_is_read_once_for_each_version_that_its_watch_reports(api, monkeypatch):
    reads = []

    async def get(resource, name, namespace):
        reads.append((resource.plural, name))
        return {'metadata': {'name': name, 'resourceVersion': str(6 + len(reads))}}

    monkeypatch.setattr(api, 'get', get, raising=False)
    objects = ApiObjects(api)
    ref = (CONFIGMAPS, 'default', ROOT_CA)
    told = ''
    monkeypatch.setattr(objects.watches, 'version', lambda asked: told if asked == ref else '')
    await objects.read(CONFIGMAPS, ROOT_CA, 'default')
    await objects.read(CONFIGMAPS, ROOT_CA, 'default')
    assert len(reads) == 2  # no watch says that it is still the same
    told = '8'
    await objects.read(CONFIGMAPS, ROOT_CA, 'default')
    assert len(reads) == 2
    told = '9'
    await objects.read(CONFIGMAPS, ROOT_CA, 'default')
    assert len(reads) == 3
    await objects.read(CONFIGMAPS, 'a', 'default')
    await objects.read(CONFIGMAPS, 'a', 'default')
    assert len(reads) == 5


async def test_an_object_is_read_again_after_a_new_list_although_its_version_is_the_same(api, followed, eventually):
    changes: list[str] = []
    followed.follow(frozenset({A}), lambda ref, version: changes.append(version))
    await eventually(lambda: api.open)
    api.change('configmaps/default/a', '5', 'ADDED')
    api.listed = [{'metadata': {'name': 'a', 'namespace': 'default', 'uid': 'u', 'resourceVersion': '5'}}]
    api.open['configmaps/default/a'].put_nowait(WatchEvent('ERROR', {'code': 410}))
    await eventually(lambda: changes == ['5', ''])
