"""The routes of the history: rights, parameters, pages, causes and the timeline."""

import asyncio

import orjson
import pytest

from kapi.history.fields import changed_fields
from kcore.contracts.causes import CAUSE_HEADER, Cause
from tests.support.kapi.history.servers import MAPS, user, virtual

RBAC = '/apis/rbac.authorization.k8s.io/v1'
LEASES = '/apis/coordination.k8s.io/v1/namespaces/default/leases'
EVE = user('eve')


async def grant(server, namespace: str, *resources: str) -> None:
    rule = {'verbs': ['get', 'list'], 'apiGroups': [''], 'resources': resources}
    await server.post(f'{RBAC}/namespaces/{namespace}/roles', {'metadata': {'name': 'eve'}, 'rules': [rule]})
    binding = {'roleRef': {'kind': 'Role', 'name': 'eve'}, 'subjects': [{'kind': 'User', 'name': 'eve'}]}
    await server.post(f'{RBAC}/namespaces/{namespace}/rolebindings', {'metadata': {'name': 'eve'}, **binding})


@virtual
async def test_a_user_sees_only_the_history_of_objects_that_she_may_read(site):
    server = await site.start()
    secrets = '/api/v1/namespaces/default/secrets'
    lease = (await server.post(LEASES, {'metadata': {'name': 'l'}, 'spec': {'holderIdentity': 'one'}})).json
    lure = f'coordination.k8s.io/leases/default/l@{lease["metadata"]["resourceVersion"]}'
    await server.set('x', '1', headers={CAUSE_HEADER: Cause(controller='mine', object=lure, trigger=lure).header()})
    await server.post(secrets, {'metadata': {'name': 's'}})
    diff = '/kubeling/diff?from=1h&namespace=default'
    granted = [f'/kubeling/why{MAPS}/x', f'/kubeling/history{secrets}/s', diff]
    never = [
        f'{MAPS}/x?asOf=0s',
        f'{secrets}?asOf=0s',
        f'/kubeling/history{secrets}/s?objects=true',
        f'/kubeling/history{LEASES}/l',
        f'{diff}&resources=pods',
        '/kubeling/diff?from=1h',
        '/api/v1/configmaps?asOf=0s',
    ]
    assert {(await server.get(path, headers=EVE)).status for path in granted} == {403}
    await grant(server, 'default', 'configmaps', 'secrets')
    assert {(await server.get(path, headers=EVE)).status for path in granted} == {200}
    assert {(await server.get(path, headers=EVE)).status for path in never} == {403}
    assert [item['object']['name'] for item in (await server.get(diff, headers=EVE)).json['items']] == ['x', 's']
    assert [len((await server.ask('timeline', who))['items']) for who in (None, EVE)] == [1, 0]
    whole, limited = [await server.ask(f'why{MAPS}/x', who) for who in (None, EVE)]
    assert [step['author']['text'] for step in whole['chains'][0]['steps']] == [
        'alice (mine controller)',
        'alice (app)',
    ]
    assert len(limited['chains'][0]['steps']) == 1
    assert 'get leases.coordination.k8s.io' in limited['notes'][0]


@virtual
@pytest.mark.parametrize('may_see', [False, True])
async def test_earlier_values_need_a_permission_of_their_own_by_every_route(site, may_see):
    server = await site.start()
    await server.set('x', 'hunter2')
    await server.post(LEASES, {'metadata': {'name': 'l'}, 'spec': {'holderIdentity': 'hunter2'}})
    await server.post(MAPS, {'metadata': {'name': 'refused', 'labels': {'k': 'hunter2!'}}})
    moment = await site.moment()
    await server.set('x', 'harmless')
    rule = {
        'verbs': ['get', 'list'],
        'apiGroups': ['*'],
        'resources': ['configmaps', 'leases', *['*/history'] * may_see],
    }
    await server.post(f'{RBAC}/clusterroles', {'metadata': {'name': 'eve'}, 'rules': [rule]})
    binding = {'roleRef': {'kind': 'ClusterRole', 'name': 'eve'}, 'subjects': [{'kind': 'User', 'name': 'eve'}]}
    await server.post(f'{RBAC}/clusterrolebindings', {'metadata': {'name': 'eve'}, **binding})
    whole = [f'{MAPS}/x?asOf={moment}', f'{MAPS}?asOf={moment}', f'/kubeling/history{MAPS}/x?objects=true']
    changes = [
        f'/kubeling/history{MAPS}/x',
        f'/kubeling/why{MAPS}/x',
        f'/kubeling/diff?from={moment}&namespace=default',
        f'/kubeling/diff?from={moment}&namespace=default&resources=configmaps/x',
        f'/kubeling/diff?from={moment}',
    ]
    for path in (*whole, *changes, '/kubeling/timeline', f'/kubeling/why{MAPS}/refused'):
        answer = await server.get(path, headers=EVE)
        assert answer.status == (403 if path in whole and not may_see else 200), path
        assert ('hunter2' in answer.text) == may_see, path
        if path in changes:
            assert '"path":"data.' in answer.text, path
            assert 'alice' in answer.text, path


@virtual
async def test_rights_in_a_namespace_do_not_cover_a_deleted_namespace_of_the_same_name(site):
    server = await site.start()
    space = '/api/v1/namespaces/team'
    await server.post('/api/v1/namespaces', {'metadata': {'name': 'team'}})
    await server.post(f'{space}/configmaps', {'metadata': {'name': 'x'}})
    moment = await site.moment()
    await server.delete(f'{space}/configmaps/x')
    await server.api.cache.delete('/registry/namespaces/team')
    await server.post('/api/v1/namespaces', {'metadata': {'name': 'team'}})
    await grant(server, 'team', 'configmaps', 'configmaps/history')
    for form in ('/kubeling/why{}', '/kubeling/history{}', f'{{}}?asOf={moment}'):
        path = form.format(f'{space}/configmaps/x')
        assert [(await server.get(path, headers=who)).status for who in ({}, EVE)] == [200, 404]


@virtual
async def test_bad_requests_are_refused_with_the_reason(site):
    server = await site.start()
    for path, text in {
        f'{MAPS}?asOf=yesterday': 'expected an age',
        f'{MAPS}?asOf=': 'expected an age',
        f'{MAPS}?asOf=99999999999999h': 'expected an age',
        f'{MAPS}?asOf=-5s': 'in the future',
        f'{MAPS}?asOf=0s&watch=true': 'only to a get or a list',
        '/api/v1/events?asOf=0s': 'does not record events',
        f'/kubeling/history{MAPS}/x?limit=1001': 'the limit of 1000',
        f'/kubeling/why{MAPS}': 'not the path of an object',
        '/kubeling/diff?from=1s&to=1h': 'is later than',
        '/kubeling/diff?from=1s&resources=pods/x': 'together with a namespace',
    }.items():
        reply = await server.get(path)
        assert reply.status == 400, (path, reply.text)
        assert text in reply.json['message'], (path, reply.text)
    assert (await server.get('/kubeling/diff?from=1s&resources=pods')).status == 200  # only a name needs a namespace


@virtual
async def test_the_cause_goes_into_the_audit_record_and_never_into_the_object(site):
    log = site.folder / 'audit.log'
    policy = site.folder / 'policy'
    policy.write_text('{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata}]}')
    server = await site.start(audit_log_path=log, audit_policy_file=policy)
    cause = Cause('deploy.sh').header()
    malformed = [
        '[' * 7_000,
        'x' * 8_001,
        '{"command":1}',
        '{"command":"\\ud800"}',
        '{"object":"@","trigger":"apps/@"}',
    ]
    for value, header in enumerate([cause, *malformed]):
        await server.set('x', str(value), headers={CAUSE_HEADER: header})
        await server.ask(f'why{MAPS}/x')
    assert 'deploy.sh' not in (await server.get(f'{MAPS}/x')).text
    *others, first = [change['author'] for change in (await server.history(f'{MAPS}/x'))['changes']]
    assert (first['text'], {other['text'] for other in others}) == ('alice (deploy.sh)', {'alice (app)'})
    await site.stop()
    records = {record['auditID']: record for record in map(orjson.loads, log.read_text().splitlines())}
    assert records[first['auditID']]['annotations']['kubeling.dev/cause'] == cause


@virtual
async def test_a_long_polled_timeline_reports_each_new_leader_once_and_no_lease_renewal(site):
    server = await site.start()
    await server.post(LEASES, {'metadata': {'name': 'l'}, 'spec': {'holderIdentity': 'one'}})
    first = await server.ask('timeline')
    waiting = asyncio.ensure_future(server.ask('timeline', since=first['now'], wait=50))
    await server.patch(f'{LEASES}/l', {'spec': {'renewTime': await site.moment()}})
    await asyncio.sleep(10)
    await server.patch(f'{LEASES}/l', {'spec': {'holderIdentity': 'two'}})
    second = await asyncio.wait_for(waiting, 2)
    assert [item['message'] for item in first['items'] + second['items']] == ['one leads', 'two took over from one']
    assert (await server.ask('timeline', since=second['now'], wait=5))['items'] == []
    assert len((await server.history(f'{LEASES}/l'))['changes']) == 2


@virtual
async def test_without_a_history_why_falls_back_on_managed_fields(site):
    server = await site.start(history_retention_s=0)
    await server.post('/api/v1/nodes', {'metadata': {'name': 'n'}, 'spec': {'unschedulable': True}})
    (chain,) = (await server.ask('why/api/v1/nodes/n'))['chains']
    assert (chain['question'], chain['steps'][0]['author']['manager']) == ('Who cordoned it?', 'app')
    assert '--history-retention-s' in (await server.get(f'{MAPS}?asOf=1s')).json['message']
    assert not site.files()


A = {'name': 'a', 'v': 1}
B = {'name': 'b'}


@pytest.mark.parametrize(
    ('old', 'new', 'fields'),
    [
        ({'a.b': 1}, {'c': 0}, [{'path': 'x[a.b]', 'old': 1}, {'path': 'x.c', 'new': 0}]),
        ([A, B], [A | {'v': 2}], [{'path': 'x[a].v', 'old': 1, 'new': 2}, {'path': 'x[b]', 'old': {}}]),
        ([{'port': 1}], [{'port': 2}], [{'path': 'x[0].port', 'old': 1, 'new': 2}]),
        ([B], [B, B], [{'path': 'x', 'old': [B], 'new': [B, B]}]),
        (['-v'], ['-q'], [{'path': 'x', 'old': ['-v'], 'new': ['-q']}]),
        (None, {}, [{'path': 'x', 'new': {}}]),
    ],
)
def test_a_diff_names_the_changed_fields(old, new, fields):
    assert changed_fields({'x': old}, {'x': new}) == fields


def test_a_diff_does_not_repeat_a_long_path_for_many_leaves():
    key = 'k' * 20_000
    leaves = {f'f{n}': 1 for n in range(1500)}
    found = changed_fields({}, {'spec': {key: leaves, 'replicas': 2}})
    assert len(found) == 2
    assert found == [{'path': f'spec.{key}', 'new': leaves}, {'path': 'spec.replicas', 'new': 2}]


def test_a_secret_stays_hidden_when_its_parts_are_compared_whole(monkeypatch):
    monkeypatch.setattr('kapi.history.fields.PATH_CHARS_MAX', 0)
    found = changed_fields({}, {'data': {'a': 'x'}, 'metadata': {'annotations': {'a': 'x'}}}, secret=True)
    assert found == [{'path': path, 'new': '(hidden)'} for path in ('data', 'metadata.annotations')]


@virtual
async def test_a_page_ends_before_the_change_that_would_make_it_too_large(site, monkeypatch):
    server = await site.start()
    for letter in 'abcd':
        await server.set('x', letter * 10_000)
    await site.moment()
    for size, count in ((50_000, 2), (1, 1)):
        monkeypatch.setattr('kapi.history.queries.ANSWER_BYTES_MAX', size)
        page = await server.history(f'{MAPS}/x')
        assert (len(page['changes']), page['more']) == (count, True)
