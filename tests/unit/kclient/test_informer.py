"""Informers against a server that drops watches, forgets revisions and loses events."""

import asyncio
import contextlib
import copy

import pytest

from kclient.api import Client
from kclient.informer import UNSHARED_OBJECTS, Informer, InformerSet, by_namespace, strip_managed_fields
from kclient.kubeconfig import ClientConfig
from kclient.reflector import Begin, Commit, Delete, Put
from kclient.shared_events import share_events
from kclient.store import Store
from kcore import steps, tasks
from kcore.meta.gvk import CONFIGMAPS, PODS
from kcore.steps import SteppedJob
from kcore.tasks import stop
from tests.lab.waiting import until


def config(name: str, value: str = '') -> dict:
    return {'metadata': {'name': name, 'namespace': 'default'}, 'data': {'v': value}}


@pytest.fixture
async def informer(client):
    informer = Informer(client, CONFIGMAPS, indexers={'namespace': by_namespace})
    task = asyncio.ensure_future(informer.run())
    yield informer
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_an_informer_lists_in_pages_then_follows_changes(api, informer):
    api.page_limit = 2
    for name in 'abcde':
        api.put('configmaps', config(name))
    await informer.synced()
    assert sorted(informer.store.keys()) == [f'default/{n}' for n in 'abcde']
    api.put('configmaps', config('a', 'new'))
    api.remove('configmaps', 'default', 'b')
    await until(lambda: informer.store.get('default/b') is None)
    assert informer.store.get('default/a')['data'] == {'v': 'new'}
    assert informer.store.get('default/a')['kind'] == 'ConfigMap'
    assert len(informer.store.by_index('namespace', 'default')) == 4
    assert informer.seen_revision == api.revision


async def test_a_server_that_streams_needs_no_list_at_all(api, informer):
    api.streams = True
    for name in 'abc':
        api.put('configmaps', config(name))
    await informer.synced()
    assert sorted(informer.store.keys()) == [f'default/{n}' for n in 'abc']
    assert informer.seen_revision == api.revision
    api.put('configmaps', config('d'))
    await until(lambda: informer.store.get('default/d') is not None)
    assert (api.lists, api.watches) == (0, 1)


async def test_a_streamed_list_that_breaks_off_leaves_no_partial_state(api, informer):
    api.streams = True
    api.initial_limit = 2
    for name in 'abc':
        api.put('configmaps', config(name))
    await informer.synced()
    assert sorted(informer.store.keys()) == [f'default/{n}' for n in 'abc']
    assert api.lists == 1


async def test_a_stream_without_an_end_bookmark_falls_back_to_a_paged_list(api, client, monkeypatch):
    monkeypatch.setattr('kclient.informer.INITIAL_EVENTS_S', 0.1)
    monkeypatch.setattr(api, '_put_initial', lambda *_: None)
    api.streams = True
    api.put('configmaps', config('a'))
    informer = Informer(client, CONFIGMAPS)
    task = asyncio.ensure_future(informer.run())
    await informer.synced()
    assert informer.store.get('default/a') is not None
    assert api.lists == 1
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


async def test_a_dropped_watch_resumes_without_a_new_list(api, informer):
    await informer.synced()
    await until(lambda: api.watches == 1)
    api.drop_watches()
    api.put('configmaps', config('a'))
    await until(lambda: informer.store.get('default/a') is not None)
    assert api.lists == 1


async def test_a_compacted_revision_leads_to_a_new_list_that_reports_deletions(api, informer):
    api.put('configmaps', config('a'))
    api.put('configmaps', config('b'))
    await informer.synced()
    changes = []
    informer.on_change(
        lambda old, new: changes.append((old and old['metadata']['name'], new and new['metadata']['name']))
    )
    await until(lambda: api.watches == 1)
    changes.clear()
    api.lose(2)
    api.remove('configmaps', 'default', 'a')
    api.put('configmaps', config('c'))
    api.compact()
    api.drop_watches()
    await until(lambda: api.lists == 2 and informer.store.get('default/c') is not None)
    assert sorted(changes, key=str) == [('a', None), (None, 'c')]


FIRST, EDITED, REPLACED = (
    {'metadata': {'name': 'a', 'uid': uid, 'resourceVersion': version}}
    for uid, version in (('u', '5'), ('u', '7'), ('v', '9'))
)


@pytest.mark.parametrize(
    ('before', 'after', 'heard'),
    [
        ([], [FIRST], [(None, FIRST)]),
        ([FIRST], [FIRST], []),
        ([FIRST], [EDITED], [(FIRST, EDITED)]),
        ([EDITED], [FIRST], [(EDITED, FIRST)]),
        ([FIRST], [REPLACED], [(FIRST, None), (None, REPLACED)]),
        ([FIRST], [], [(FIRST, None)]),
    ],
    ids=['created', 'unchanged', 'edited', 'restored from a backup', 'replaced', 'deleted'],
)
def test_handlers_hear_of_each_difference_that_a_new_list_brings(client, before, after, heard):
    informer = Informer(client, CONFIGMAPS)
    changes = []
    informer.apply([Begin(), *map(Put, copy.deepcopy(before)), Commit('8')])
    informer.on_later_change(lambda old, new: changes.append((old, new)))
    informer.apply([Begin(), *map(Put, copy.deepcopy(after)), Commit('9')])
    assert changes == heard
    assert informer.store.list() == after


async def test_a_failing_handler_does_not_stop_the_others(client):
    informer = Informer(client, CONFIGMAPS)
    heard = []
    informer.on_change(lambda old, new: 1 / 0)
    informer.on_change(lambda old, new: heard.append(new))
    informer.apply([Put({'metadata': {'name': 'a', 'resourceVersion': '1'}})])
    assert len(heard) == 1


async def test_an_informer_survives_an_outage_of_the_server(api, client, informer):
    await informer.synced()
    port = api.port
    await api.stop()
    api.put('configmaps', config('a'))
    await api.start(port)
    await until(lambda: informer.store.get('default/a') is not None)


def test_an_index_follows_its_objects():
    store = Store({'label': lambda o: [o['metadata']['labels']['app']]})
    store.put({'metadata': {'name': 'a', 'labels': {'app': 'x'}}})
    store.put({'metadata': {'name': 'a', 'labels': {'app': 'y'}}})
    assert store.by_index('label', 'x') == []
    assert len(store.by_index('label', 'y')) == 1
    store.remove('a')
    assert store.by_index('label', 'y') == []
    with pytest.raises(KeyError):
        store.by_index('nope', 'x')


async def test_the_same_resource_and_selectors_give_the_same_informer(client):
    informers = InformerSet(client)
    assert informers.get(PODS) is informers.get(PODS)
    assert informers.get(PODS) is not informers.get(PODS, namespace='default')


def test_equal_parts_of_versions_and_of_similar_objects_are_shared_in_memory(client):
    informer = Informer(client, CONFIGMAPS, transform=strip_managed_fields)
    seen = []
    informer.on_change(lambda old, new: seen.append((old, new)))
    for name, revision in (('a', '1'), ('b', '2'), ('a', '3')):
        made = config(name, 'long')
        made['metadata'] |= {'resourceVersion': revision, 'labels': {'app': 'x'}, 'managedFields': [{'manager': 'm'}]}
        informer.apply([Put(made)])
    a = informer.store.get('default/a')
    b = informer.store.get('default/b')
    assert a['data'] is b['data'] is seen[0][1]['data']
    assert a['metadata'] == {'name': 'a', 'namespace': 'default', 'resourceVersion': '3', 'labels': {'app': 'x'}}
    assert [(old and old['metadata']['resourceVersion']) for old, _ in seen] == [None, None, '1']
    assert seen[2][0]['metadata']['resourceVersion'] == '1'


def test_only_the_objects_of_a_long_list_share_their_parts(client):
    informer = Informer(client, CONFIGMAPS)
    informer.apply([Begin(), *(Put(config(f'c{n}', 'long')) for n in range(UNSHARED_OBJECTS + 2)), Commit('1')])
    first, second, *_, previous, last = (obj['data'] for obj in informer.store.list())
    assert first is not second
    assert previous is last


async def test_informers_get_one_object_for_an_event_only_if_their_clients_share_events(api, env):
    async with contextlib.AsyncExitStack() as stack:
        clients = [Client(ClientConfig((api.url,)), env, user_agent=name) for name in 'abc']
        share_events(CONFIGMAPS, *clients[:2])
        informers = [Informer(await stack.enter_async_context(client), CONFIGMAPS) for client in clients]
        for informer in informers:
            stack.push_async_callback(stop, asyncio.ensure_future(informer.run()))
            await informer.synced()
        versions = []
        for value in ('old', 'new'):
            api.put('configmaps', config('a', value))
            await until(lambda: all(informer.seen_revision == api.revision for informer in informers))
            first, second, other = (informer.store.get('default/a') for informer in informers)
            assert first is second
            assert first == other
            assert first is not other
            versions.append(first)
    assert [version['data']['v'] for version in versions] == ['old', 'new']


def numbered(name, revision):
    return {'metadata': {'name': name, 'resourceVersion': str(revision)}}


def test_a_handler_that_subscribes_in_steps_gets_a_consistent_history(client):
    informer = Informer(client, CONFIGMAPS)
    informer.apply([Put(numbered(name, 1)) for name in 'abc'])
    heard = []
    job = SteppedJob(informer.subscribing(lambda old, new: heard.append((old, new))))
    assert not job.advance(1)
    informer.apply([Put(numbered('a', 2)), Put(numbered('b', 3)), Delete(numbered('c', 4)), Put(numbered('d', 5))])
    assert job.advance()
    informer.apply([Delete(numbered('b', 6))])
    assert heard == [
        (None, numbered('a', 1)),
        (numbered('a', 1), numbered('a', 2)),
        (None, numbered('d', 5)),
        (None, numbered('b', 3)),
        (numbered('b', 3), None),
    ]


async def test_other_tasks_run_while_a_long_list_is_delivered(api, client, monkeypatch):
    monkeypatch.setattr(steps, 'TURN_ROWS', 1)
    for name in 'abc':
        api.put('configmaps', config(name))
    informer = Informer(client, CONFIGMAPS)
    sizes = []
    informer.on_change(lambda old, new: asyncio.get_running_loop().call_soon(lambda: sizes.append(len(informer.store))))
    task = tasks.start_detached('informer', informer.run())
    await informer.synced()
    await tasks.stop(task)
    assert sizes == [1, 2, 3]
