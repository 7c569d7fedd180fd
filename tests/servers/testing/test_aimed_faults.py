"""Faults that aim at one write or at a client's cache, and what the journal knows about a write."""

import base64
import ssl

import httpx
import pytest
import yaml

from kclient.errors import ApiError, Conflict
from kcore.meta.gvk import CONFIGMAPS, SERVICES
from kcore.meta.objects import name_of
from kubeling.testing import UsageError
from tests.support.testing.objects import obj

MINE = {'user_agent': 'kclient', 'resource': 'configmaps'}


async def code_of(request) -> int:
    try:
        await request
    except ApiError as e:
        return e.code
    return 200


def placed(cluster, manifest):
    manifest['metadata']['namespace'] = cluster.namespace
    return manifest


def create(cluster, name):
    return cluster.client.create(CONFIGMAPS, placed(cluster, obj('ConfigMap', name)))


def put(cluster, value):
    return cluster.client.patch(CONFIGMAPS, 'a', {'data': {'k': value}}, cluster.namespace)


async def listed(cluster, query=''):
    async with await cluster.client.request('GET', CONFIGMAPS.path(cluster.namespace) + query) as response:
        found = await response.json()
    return [name_of(item) for item in found['items'] if name_of(item) != 'kube-root-ca.crt']


async def timed(cluster, events):
    began = cluster.clock.monotonic()
    return [(e.object.get('code') or name_of(e.object), round(cluster.clock.monotonic() - began)) async for e in events]


@pytest.mark.parametrize(('applied', 'stored'), [(False, '1'), (True, '2')])
async def test_only_writes_with_effect_count_as_occurrences(shared_cluster, applied, stored):
    cluster = shared_cluster
    fault = cluster.faults.add(**MINE, name='a', effective=True, skip=2, count=1, status=504, applied=applied)
    assert [await code_of(create(cluster, name)) for name in 'aab'] == [200, 409, 200]
    assert [await code_of(put(cluster, value)) for value in '11'] == [200, 200]
    assert (fault.matched, fault.injected, fault.revision, fault.time) == (2, 0, 0, None)
    assert await code_of(put(cluster, '2')) == 504
    assert (await cluster.get('cm/a'))['data'] == {'k': stored}
    assert (fault.injected, fault.revision) == (1, cluster.writes[-1].resource_version)


async def test_a_refused_deletion_is_not_retried_by_the_server(shared_cluster):
    await create(shared_cluster, 'a')
    shared_cluster.faults.add(**MINE, effective=True, count=1, status=500)
    assert await code_of(shared_cluster.client.delete(CONFIGMAPS, 'a', shared_cluster.namespace)) == 500
    assert await listed(shared_cluster) == ['a']


@pytest.mark.parametrize(('applied', 'stored'), [(False, ['a']), (True, ['a', 'b'])])
async def test_a_rule_for_creates_matches_the_name_in_the_body(shared_cluster, applied, stored):
    shared_cluster.faults.add(name='a', status=500, applied=applied)
    shared_cluster.faults.add(verb='create', name='b', status=500, applied=applied)
    assert [await code_of(create(shared_cluster, name)) for name in 'ab'] == [200, 500]
    assert await listed(shared_cluster) == stored


async def test_a_hook_runs_between_a_write_and_its_answer(shared_cluster):
    cluster = shared_cluster
    seen = []

    async def look():
        seen.append((await listed(cluster), cluster.calls.where(verb='create')[-1].status))

    cluster.faults.add(**MINE, effective=True, applied=True, then=look)
    await create(cluster, 'a')
    assert seen == [(['a'], 0)]


async def test_an_error_in_a_hook_fails_the_test(shared_cluster):
    shared_cluster.faults.add(**MINE, then=lambda: 1 / 0)
    await create(shared_cluster, 'a')
    with pytest.raises(ZeroDivisionError):
        await shared_cluster.clock.advance(1)


async def test_a_conflict_outdates_the_version_and_keeps_the_content(shared_cluster):
    cluster = shared_cluster
    cluster.faults.add(**MINE, conflict=True, count=2)
    first = await create(cluster, 'a')
    for _ in range(2):
        with pytest.raises(Conflict, match='the object has been modified'):
            await cluster.client.update(CONFIGMAPS, first | {'data': {'k': 'lost'}})
    rewrite = cluster.writes[-1]
    assert (rewrite.call, rewrite.before) == (None, rewrite.after)
    assert (await put(cluster, 'patched'))['data'] == {'k': 'patched'}


@pytest.mark.parametrize(('action', 'expected'), [('hold', [('a', 15), ('b', 15)]), ('miss', [(410, 15)])])
async def test_held_events_wait_for_the_end_of_their_rule(shared_cluster, action, expected):
    cluster = shared_cluster
    events = cluster.client.watch(CONFIGMAPS, cluster.namespace, timeout_s=50, bookmarks=False)
    await anext(events)
    cluster.faults.add(**MINE, watch=action, delay='20s')
    for name in 'ab':
        await cluster.clock.advance('5s')
        await create(cluster, name)
    assert await timed(cluster, events) == expected


@pytest.mark.parametrize('end', ['timeout', 'client', 'backlog'])
async def test_a_held_watch_still_ends(shared_cluster, monkeypatch, end):
    cluster = shared_cluster
    events = cluster.client.watch(CONFIGMAPS, cluster.namespace, timeout_s=2 if end == 'timeout' else 500)
    await anext(events)
    watch = cluster.calls[-1]
    cluster.faults.add(**MINE, watch='hold')
    await create(cluster, 'a')
    await cluster.clock.advance('1s')
    assert watch.status == 0
    if end == 'client':
        await events.aclose()
    elif end == 'backlog':
        monkeypatch.setattr('kapi.storage.watchers.WATCH_BUFFER_EVENTS_MAX', 3)
        for name in 'bcde':
            await create(cluster, name)
    await cluster.clock.advance('3s')
    assert watch.status == 200
    await events.aclose()


async def test_an_answer_over_http2_does_not_wait_for_its_held_event(shared_cluster):
    cluster = shared_cluster
    config = yaml.safe_load(cluster.kubeconfig.read_text())
    server = config['clusters'][0]['cluster']
    tls = ssl.create_default_context(cadata=base64.b64decode(server['certificate-authority-data']).decode())
    headers = {'Authorization': f'Bearer {config["users"][0]["user"]["token"]}'}
    url = server['server'] + CONFIGMAPS.path(cluster.namespace)
    fault = cluster.faults.add(user_agent='httpx', watch='hold')
    async with (
        httpx.AsyncClient(http2=True, verify=tls, headers=headers, trust_env=False) as client,
        client.stream('GET', f'{url}?watch=true&resourceVersion={cluster.faults.revision}') as watch,
    ):
        answer = await client.post(url, json=obj('ConfigMap', 'a'))
        assert (answer.http_version, answer.status_code, fault.injected) == ('HTTP/2', 201, 1)
        fault.remove()
        assert '"name":"a"' in await anext(watch.aiter_lines())


async def test_the_past_reaches_only_lists_that_accept_any_version_and_their_watches(cluster):
    await create(cluster, 'old')
    past = cluster.faults.revision
    await cluster.delete('cm/old')
    await create(cluster, 'new')
    async with cluster.fork() as fork:
        fault = fork.faults.add(**MINE, revision=past, delay='20s')
        assert await listed(fork) == await listed(fork, f'?resourceVersion={past}') == ['new']
        assert fault.injected == 0
        assert await listed(fork, '?resourceVersion=0&limit=1') == ['old']
        events = fork.client.watch(CONFIGMAPS, 'default', resource_version=str(past), timeout_s=30, bookmarks=False)
        assert await timed(fork, events) == [('old', 20), ('new', 20)]
        assert await listed(fork, '?resourceVersion=0') == ['new']


async def test_a_write_has_its_author_and_both_versions(shared_cluster):
    cluster = shared_cluster
    await create(cluster, 'a')
    await put(cluster, '1')
    await code_of(create(cluster, 'a'))
    assert (cluster.calls[-1].status, cluster.calls[-1].message) == (409, 'configmaps "a" already exists')
    write = cluster.writes[-1]
    assert (write.user, write.call.verb, write.call.status, len(write)) == ('kubernetes-admin', 'patch', 200, 6)
    assert (write.before.get('data'), write.after['data']) == (None, {'k': '1'})


async def test_the_side_effects_of_a_request_are_not_its_writes(shared_cluster):
    cluster = shared_cluster
    fault = cluster.faults.add(user_agent='kclient', effective=True, delay='1s')
    await cluster.client.create(SERVICES, placed(cluster, obj('Service', 's', spec={'ports': [{'port': 80}]})))
    await cluster.get('service/s')
    mine = {write.resource: bool(write.call) for write in cluster.writes if write.user == 'kubernetes-admin'}
    assert {resource for resource, has_call in mine.items() if has_call} == {'services'} < mine.keys()
    assert fault.injected == 1


def test_effects_that_exclude_each_other_are_refused(shared_cluster):
    for rule, message in (
        ({'conflict': True, 'status': 409}, 'conflict excludes'),
        ({'effective': True, 'status': 500, 'verb': 'get'}, 'verbs that write'),
        ({'watch': 'hold', 'then': print}, 'excludes the effects on requests'),
        ({'watch': 'drop', 'delay': 1}, 'takes no delay'),
        ({'revision': 10**9}, 'not in the past'),
        ({'revision': 1, 'verb': 'list'}, 'no verb or name'),
    ):
        with pytest.raises(UsageError, match=message):
            shared_cluster.faults.add(**rule)
