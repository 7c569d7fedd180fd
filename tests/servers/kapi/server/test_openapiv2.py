"""OpenAPI v2 as client generators, Terraform and kubectl read it."""

import re

import pytest
from kubernetes import client

from kapi.server.openapiv2 import MEDIA_TYPE, SENT_TYPE, content_type_for, v2_schema

KINDS = 'x-kubernetes-group-version-kind'
PRESERVE = 'x-kubernetes-preserve-unknown-fields'


async def test_every_operation_has_a_definition_and_the_id_that_the_official_client_uses(api):
    answer = await api.get('/openapi/v2')
    definitions = answer.json['definitions']
    assert set(re.findall('"#/definitions/([^"]+)', answer.text)) <= definitions.keys()
    operations = [o for item in answer.json['paths'].values() for method, o in item.items() if method != 'parameters']
    defined = [kind for schema in definitions.values() for kind in schema.get(KINDS, ())]
    assert {o['x-kubernetes-action'] for o in operations if KINDS in o and o[KINDS] not in defined} == {'connect'}
    ids = {o['operationId']: o for o in operations}
    assert len(ids) == len(operations)
    assert {'readCoreV1NamespacedPodLog', 'createCoreV1NamespacedPodEviction'} <= ids.keys()
    assert '201' in ids['createCoreV1Namespace']['responses']
    for tag, group in {'core_v1': 'CoreV1', 'apps_v1': 'AppsV1', 'rbacAuthorization_v1': 'RbacAuthorizationV1'}.items():
        ours = {name.replace(group, '').lower() for name, o in ids.items() if o['tags'] == [tag]}
        ours = {name for name in ours if not name.startswith('watch')}  # the client leaves them out
        assert ours
        assert ours - {name.replace('_', '') for name in dir(getattr(client, f'{group}Api'))} == set()


def test_the_first_accepted_type_that_the_document_has_is_sent():
    sent = {
        'application/vnd.kubernetes.protobuf, */*': 'application/json',  # a typed client of client-go
        f'application/json, {MEDIA_TYPE}': 'application/json',
        f'application/yaml, {MEDIA_TYPE}': SENT_TYPE,
        SENT_TYPE: SENT_TYPE,
        'application/yaml': None,
    }
    assert {accept: content_type_for(accept) for accept in sent} == sent


@pytest.mark.parametrize(('schema', 'published'), [
    ({'type': 'array', PRESERVE: True, 'items': {'type': 'object'}}, {PRESERVE: True}),
    ({'type': 'object', PRESERVE: True, KINDS: []}, {'type': 'object', KINDS: []}),
    ({'type': 'object', PRESERVE: True}, {PRESERVE: True}),
    ({'x-kubernetes-int-or-string': True}, {'x-kubernetes-int-or-string': True}),
    ({'required': ['a'], 'properties': {'a': {'type': 'string', 'nullable': True}}}, {'properties': {'a': {}}}),
])  # fmt: skip
def test_schema_parts_that_would_make_kubectl_refuse_valid_objects_are_left_out(schema, published):
    assert v2_schema(schema) == published
