"""The audit log: who did what, by policy, and never a secret."""

from pathlib import Path
from typing import Any

import orjson
import pytest

from kapi.server.audit import BODY_BYTES_MAX
from tests.support.hush import MARK, leaks
from tests.support.kapi.audit import audited

POLICY = """
apiVersion: audit.k8s.io/v1
rules:
  - {level: None, nonResourceURLs: ['*']}
  - level: RequestResponse
    verbs: [create]
    resources: [{group: '', resources: [secrets]}]
    omitStages: [RequestReceived]
  - {level: None}
"""


async def test_the_audit_policy_selects_the_logged_requests_and_no_line_holds_a_secret(
    serve: Any, tmp_path: Path
) -> None:
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text(POLICY)
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        api = await world.user('admin', 'system:masters')
        await api.get('/apis')
        body = {'metadata': {'name': 's'}, 'stringData': {'k': MARK}}
        made = await api.post('/api/v1/namespaces/default/secrets', body)
        await api.get('/api/v1/namespaces/default/secrets')
    lines = [orjson.loads(line) for line in log.read_bytes().splitlines()]
    assert len(lines) == 1
    event = lines[0]
    assert event['auditID'] == made.headers['Audit-Id']
    assert (event['verb'], event['stage'], event['responseStatus']['code']) == ('create', 'ResponseComplete', 201)
    assert event['objectRef'] == {'resource': 'secrets', 'namespace': 'default', 'name': 's', 'apiVersion': 'v1'}
    assert event['user']['username'] == 'admin'
    assert MARK not in log.read_text()


BODIES = """
apiVersion: audit.k8s.io/v1
omitManagedFields: true
omitStages: [RequestReceived]
rules:
  - {level: RequestResponse, resources: [{group: ''}, {group: authentication.k8s.io}]}
  - {level: Request, omitManagedFields: false, resources: [{group: apps}]}
"""
APPLIED = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'c'}, 'data': {'k': 'new'}}


async def test_bodies_are_kept_as_the_level_says_without_managed_fields(serve: Any, tmp_path: Path) -> None:
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text(BODIES)
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        api = await world.user('admin', 'system:masters')
        maps = '/api/v1/namespaces/default/configmaps'
        await api.post(maps, {'metadata': {'name': 'c'}, 'data': {'k': 'old'}})
        await api.patch(f'{maps}/c?fieldManager=m&force=true', APPLIED, 'apply-patch')
        await api.get(f'{maps}?limit=500')
        await api.post(maps, {'metadata': {'name': 'c'}})
        await api.post(maps, {'metadata': {'name': 'large'}, 'data': {'k': 'x' * BODY_BYTES_MAX}})
        await api.post('/apis/apps/v1/namespaces/default/deployments', {'metadata': {'name': 'bad'}})
    made, applied, listed, refused, large, wrong = (orjson.loads(line) for line in log.read_bytes().splitlines())
    assert made['requestObject'] == APPLIED | {'data': {'k': 'old'}}
    assert (made['level'], made['responseObject']['data']) == ('RequestResponse', {'k': 'old'})
    assert (applied['requestObject'], applied['responseObject']['data']) == (APPLIED, {'k': 'new'})
    assert 'c' in {item['metadata']['name'] for item in listed['responseObject']['items']}
    assert b'managedFields' not in log.read_bytes()
    assert refused['responseObject']['reason'] == 'AlreadyExists'
    assert refused['responseStatus'] == {
        'metadata': {},
        'code': 409,
        'status': 'Failure',
        'reason': 'AlreadyExists',
        'message': 'configmaps "c" already exists',
        'details': {'name': 'c', 'kind': 'configmaps'},
    }
    assert not {'requestObject', 'responseObject'} & large.keys()
    assert large['annotations']['audit.k8s.io/truncated'] == 'true'
    assert wrong['level'] == 'Request'
    assert wrong['requestObject']['spec']['replicas'] == 1
    assert 'responseObject' not in wrong


async def test_a_body_of_any_shape_yields_one_audit_line_of_bounded_size(serve: Any, tmp_path: Path) -> None:
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text(BODIES)
    deep = b'{"data":' + b'[' * 600 + b']' * 600 + b'}'
    aliases = b'a: &a [' + b'x,' * 900 + b']\nb: [' + b'*a,' * 900 + b']\n'
    bodies = [(deep, 'json'), (aliases, 'yaml'), (b'{', 'json'), (b'[1]', 'json'), (b'{"items": 1}', 'json')]
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        api = await world.user('admin', 'system:masters')
        for body, media in bodies:
            made = await api.post('/api/v1/namespaces/default/configmaps', body, content_type=f'application/{media}')
            assert 400 <= made.status < 500, made.text
    lines = log.read_bytes().splitlines()
    assert max(map(len, lines)) < BODY_BYTES_MAX
    shown = [orjson.loads(line).get('requestObject') for line in lines]
    empty = {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {}}
    assert shown == [None, None, None, None, empty]


async def test_no_audit_level_keeps_the_bodies_of_secrets_and_tokens(serve: Any, tmp_path: Path) -> None:
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text('apiVersion: audit.k8s.io/v1\nrules: [{level: RequestResponse}]')
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        api = await world.user('admin', 'system:masters')
        await api.post('/api/v1/namespaces/default/secrets', {'metadata': {'name': 's'}, 'stringData': {'k': MARK}})
        await api.get('/api/v1/secrets')
        await api.post('/api/v1/namespaces/default/secrets', {'metadata': {'name': 't'}, 'type': MARK, 'data': 7})
        await api.post('/api/v1/namespaces/default/serviceaccounts', {'metadata': {'name': 'a'}})
        made = await api.post('/api/v1/namespaces/default/serviceaccounts/a/token', {'spec': {}})
        token = made.json['status']['token']
        await api.post('/apis/authentication.k8s.io/v1/tokenreviews', {'spec': {'token': token}})
        await api.delete('/api/v1/namespaces/default/secrets')
    text = log.read_text()
    assert leaks(tmp_path) == []
    assert token not in text
    about = {(e['objectRef']['resource'], e['level']) for e in map(orjson.loads, text.splitlines()) if 'objectRef' in e}
    assert {('secrets', 'Metadata'), ('tokenreviews', 'Metadata'), ('serviceaccounts', 'RequestResponse')} <= about


async def test_every_audit_stage_is_logged_unless_it_is_omitted(serve: Any, tmp_path: Path) -> None:
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text(
        'apiVersion: audit.k8s.io/v1\n'
        'rules: [{level: Metadata, verbs: [watch]}, {level: Metadata, users: [eve], omitStages: [ResponseComplete]},'
        ' {level: None, users: [admin]}, {level: Metadata, omitStages: [RequestReceived]}]'
    )
    async with serve(audit_policy_file=policy, audit_log_path=log, anonymous_auth=False) as world:
        api = await world.user('admin', 'system:masters')
        eve = await world.user('eve')
        nobody = await world.user()
        async with api.watch('/api/v1/pods?watch=1&timeoutSeconds=1') as event:
            with pytest.raises(EOFError):
                await event()
        await api.get('/api/v1/pods')
        await eve.get('/api/v1/pods')
        await api.get('/api/v1/pods', headers={'Impersonate-User': 'eve'})
        await nobody.get('/api/v1/pods', headers={'Authorization': 'Bearer wrong'})
    told = [orjson.loads(line) for line in log.read_bytes().splitlines()]
    assert [(e['stage'], e.get('responseStatus', {}).get('code')) for e in told if e['verb'] == 'watch'] == [
        ('RequestReceived', None),
        ('ResponseStarted', 200),
        ('ResponseComplete', 200),
    ]
    others = [(e['stage'], e['user'].get('username'), e.get('responseStatus', {}).get('code')) for e in told]
    assert others[3:] == [('RequestReceived', 'eve', None), ('ResponseStarted', None, 401)]
    assert len({e['auditID'] for e in told}) == 3


async def test_annotations_of_authorization_and_admission_are_in_the_audit_event(serve: Any, tmp_path: Path) -> None:
    log = tmp_path / 'audit.log'
    async with serve(**audited(log)) as world:
        api = await world.user('admin', 'system:masters')
        eve = await world.user('eve')
        labels = {'pod-security.kubernetes.io/audit': 'restricted', 'pod-security.kubernetes.io/enforce': 'baseline'}
        await api.patch('/api/v1/namespaces/default', {'metadata': {'labels': labels}})
        await api.get('/api/v1/namespaces/default')
        pods = '/api/v1/namespaces/default/pods'
        await api.post(pods, {'metadata': {'name': 'p'}, 'spec': {'containers': [{'name': 'c', 'image': 'i'}]}})
        spec = {'hostNetwork': True, 'containers': [{'name': 'c', 'image': 'i'}]}
        await api.post(pods, {'metadata': {'name': 'p'}, 'spec': spec})
        await eve.get(pods)
        await api.get('/api/v1/pods', headers={'Impersonate-User': 'eve'})
    *_, made, refused, forbidden, as_eve = (orjson.loads(line) for line in log.read_bytes().splitlines())
    assert 'would violate' in made['annotations']['pod-security.kubernetes.io/audit-violations']
    decided = 'authorization.k8s.io/decision'
    codes = [(e['responseStatus']['code'], e['annotations'][decided]) for e in (made, refused, forbidden)]
    assert codes == [(201, 'allow'), (403, 'allow'), (403, 'forbid')]
    assert (as_eve['user']['username'], as_eve['impersonatedUser']['username']) == ('admin', 'eve')


async def test_events_have_upstreams_fields_in_a_folder_that_was_missing(serve: Any, tmp_path: Path) -> None:
    log = tmp_path / 'new' / 'folder' / 'audit.log'
    maps = '/api/v1/namespaces/default/configmaps'
    headers = {'X-Forwarded-For': '127.0.0.7, x', 'X-Real-Ip': '127.0.0.8', 'User-Agent': 'a' * 1025}
    async with serve(**audited(tmp_path / log.name) | {'audit_log_path': log}) as world:
        api = await world.user('admin', 'system:masters')
        made = (await api.post(maps, APPLIED)).json
        await api.put(f'{maps}/c', made)
        await api.delete(f'{maps}/c', headers=headers)
        await (await world.user()).get(maps, headers={'Authorization': 'Bearer wrong'})
        await (await world.user('eve')).get('/api/v1/secrets?watch=1')
    _, updated, deleted, unknown, *watched = map(orjson.loads, log.read_bytes().splitlines())
    assert updated['objectRef']['uid'] == deleted['responseStatus']['details']['uid'] == made['metadata']['uid']
    assert updated['objectRef']['resourceVersion'] == made['metadata']['resourceVersion']
    assert deleted['sourceIPs'] == ['127.0.0.7', '127.0.0.8', '127.0.0.1']
    assert deleted['userAgent'] == 'a' * 1024 + '...TRUNCATED'
    assert (unknown['user'], unknown['responseStatus']['reason']) == ({}, 'Unauthorized')
    stages = [(event['stage'], event['responseStatus']['reason']) for event in watched]
    assert stages == [('ResponseStarted', 'Forbidden'), ('ResponseComplete', 'Forbidden')]


async def test_a_requests_object_is_logged_with_the_defaults_of_its_spec_and_status(serve: Any, tmp_path: Path) -> None:
    policy = tmp_path / 'policy.yaml'
    log = tmp_path / 'audit.log'
    policy.write_text(BODIES)
    async with serve(audit_policy_file=policy, audit_log_path=log) as world:
        api = await world.user('admin', 'system:masters')
        await api.post('/api/v1/namespaces', {'metadata': {'name': 'n'}})
        await api.post('/api/v1/namespaces/n/pods', {'spec': {'serviceAccountName': 'a'}})
    namespace, pod = (orjson.loads(line)['requestObject'] for line in log.read_bytes().splitlines())
    assert namespace['status'] == {'phase': 'Active'}
    assert pod['spec']['serviceAccount'] == 'a'
