"""Custom resources as clients meet them: published schemas, discovery and field validation.

The life of a definition, defaulting, selectors and conversion stand in tests/servers/kapi/crd.
"""

from typing import Any

import orjson
import pytest

from kcore.meta.objects import Obj
from tests.support.conformance.published_crds import MENU, PRESERVE, conformance, crd, published

CRDS = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions'
TABLE: Obj = {
    'type': 'object',
    'description': 'Where guests sit.',
    'properties': {'spec': {'type': 'object', 'properties': {'corner': {'type': 'string'}}}},
}


@conformance('CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for multiple CRDs of different groups')
@conformance(
    'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for multiple CRDs of same group but different '
    'versions'
)
@conformance(
    'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for multiple CRDs of same group and version but '
    'different kinds'
)
@pytest.mark.parametrize(
    ('group', 'version'), [('other', 'v1'), ('one', 'v2'), ('one', 'v1')], ids=['groups', 'versions', 'kinds']
)
async def test_definitions_are_published_side_by_side(custom, group, version):
    await custom.declare(crd('one', 'Menu', MENU, 'v1', 'v3'))
    await custom.declare(crd(group, 'Table', TABLE, version))
    assert await published(custom.api, 'one', 'v1', 'Menu') == MENU
    assert await published(custom.api, 'one', 'v3', 'Menu') == MENU
    assert await published(custom.api, group, version, 'Table') == TABLE


@conformance(
    'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] updates the published spec when one version gets renamed'
)
async def test_a_renamed_version_is_published_under_its_new_name(custom):
    made = await custom.declare(crd('ver', 'Menu', MENU, 'v2', 'v3'))
    rename = [
        {'op': 'test', 'path': '/spec/versions/1/name', 'value': 'v3'},
        {'op': 'replace', 'path': '/spec/versions/1/name', 'value': 'v4'},
    ]
    patched = await custom.api.patch(f'{CRDS}/{made["metadata"]["name"]}', rename, 'json-patch')
    assert patched.status == 200, patched.text
    assert await published(custom.api, 'ver', 'v4', 'Menu') == MENU
    assert await published(custom.api, 'ver', 'v3', 'Menu') is None
    assert await published(custom.api, 'ver', 'v2', 'Menu') == MENU


@conformance(
    'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] removes definition from spec when one version gets changed '
    'to not be served'
)
async def test_a_version_no_longer_served_is_no_longer_published(custom):
    made = await custom.declare(crd('ver', 'Menu', MENU, 'v5', 'v6alpha1'))
    assert await published(custom.api, 'ver', 'v6alpha1', 'Menu') == MENU
    made['spec']['versions'][1]['served'] = False
    assert (await custom.api.put(f'{CRDS}/{made["metadata"]["name"]}', made)).status == 200
    assert await published(custom.api, 'ver', 'v6alpha1', 'Menu') is None
    assert await published(custom.api, 'ver', 'v5', 'Menu') == MENU


@conformance('AggregatedDiscovery should support aggregated discovery interface for CRDs')
@conformance('AggregatedDiscovery should support raw aggregated discovery request for CRDs')
@pytest.mark.parametrize('form', ['v2', 'v2beta1'])
async def test_aggregated_discovery_lists_each_version_of_a_definition(custom, form):
    await custom.declare(crd('disc', 'Menu', MENU, 'v1beta1', 'v1', 'v2'))
    accept = f'application/json;g=apidiscovery.k8s.io;v={form};as=APIGroupDiscoveryList'
    reply = await custom.api.get('/apis', headers={'Accept': accept})
    [group] = [g for g in reply.json['items'] if g['metadata']['name'] == 'disc.example.com']
    assert [v['version'] for v in group['versions']] == ['v2', 'v1', 'v1beta1']
    for version in group['versions']:
        [menus] = version['resources']
        assert (menus['resource'], menus['scope'], menus['singularResource']) == ('menus', 'Namespaced', 'menu')
        wanted = {'group': 'disc.example.com', 'version': version['version'], 'kind': 'Menu'}
        assert {k: v for k, v in menus['responseKind'].items() if v} == wanted
        assert {'get', 'list', 'watch', 'create', 'patch', 'deletecollection'} <= set(menus['verbs'])
    await custom.api.delete(f'{CRDS}/menus.disc.example.com')
    async with custom.api.watch(f'{CRDS}?watch=true&resourceVersion=0') as event:
        while (await event())['type'] != 'DELETED':
            continue
    again = await custom.api.get('/apis', headers={'Accept': accept})
    assert 'disc.example.com' not in {g['metadata']['name'] for g in again.json['items']}


# — field validation —

BELL: Obj = {
    'type': 'object',
    'required': ['tower', 'floor'],
    'properties': {
        'floor': {'type': 'integer', 'format': 'int32'},
        'tone': {'type': 'string'},
        'tower': {'type': 'string'},
    },
}
BELLS = {
    'type': 'array',
    'items': BELL,
    'x-kubernetes-list-type': 'map',
    'x-kubernetes-list-map-keys': ['tower', 'floor'],
}
SPEC: Obj = {'tune': {'type': 'string'}, 'at': {'type': 'string', 'pattern': '^[0-9]+h[0-9]+$'}, 'bells': BELLS}
MANIFEST = """
apiVersion: stable.example.com/v1
kind: CronTab
metadata:
  name: chime
  finalizers:
  - example.com/ringing
spec:
  tune: waltz
  at: 12h30
  bells:
  - tone: low
    floor: 3
    tower: east"""


async def applied(custom: Any, text: str, validation: str = 'Strict') -> Any:
    path = f'{custom.path}/chime?fieldManager=ringer&fieldValidation={validation}'
    return await custom.api.patch(path, text.encode(), 'apply-patch')


@conformance('FieldValidation should create/apply a valid CR for CRD with validation schema')
async def test_a_valid_custom_resource_is_applied(custom, define):
    await custom.declare(define({'type': 'object', 'properties': SPEC}))
    made = await applied(custom, MANIFEST)
    assert (made.status, made.json['spec']['tune']) == (201, 'waltz')


@conformance('FieldValidation should create/apply a CR with unknown fields for CRD with no validation schema')
async def test_unknown_fields_are_applied_where_no_schema_forbids_them(custom, define):
    await custom.declare(define(root={'type': 'object', PRESERVE: True}))
    made = await applied(custom, MANIFEST.replace('tune: waltz', 'volume: loud'))
    assert (made.status, made.json['spec']['volume']) == (201, 'loud')


@conformance('FieldValidation should create/apply an invalid CR with extra properties for CRD with validation schema')
@pytest.mark.parametrize('validation', ['Strict', 'Ignore'])
async def test_an_apply_names_what_the_schema_does_not_declare(custom, define, validation):
    await custom.declare(define({'type': 'object', 'properties': SPEC}))
    refused = await applied(custom, MANIFEST.replace('\nspec:', '\nweather: fair\nspec:'), validation)
    assert refused.status == 400
    assert refused.json['message'] == (
        'failed to create typed patch object (/chime; stable.example.com/v1, Kind=CronTab): '
        '.weather: field not declared in schema'
    )
    created = await custom.api.post(
        f'{custom.path}?fieldValidation=Strict', orjson.dumps(custom.obj('x', {'extra': 1}))
    )
    assert 'strict decoding error: unknown field "spec.extra"' in created.json['message']


@conformance('FieldValidation should detect unknown metadata fields in both the root and embedded object of a CR')
async def test_unknown_metadata_is_named_at_the_root_and_in_embedded_objects(custom, define):
    template = {
        'type': 'object',
        'x-kubernetes-embedded-resource': True,
        'properties': {
            'metadata': {'type': 'object', 'properties': {'name': {'type': 'string'}}},
            'spec': {'type': 'object'},
        },
    }
    await custom.declare(define({'type': 'object', PRESERVE: True, 'properties': {**SPEC, 'template': template}}))
    inner = '\n  template:\n    apiversion: towers/v1\n    kind: Rope\n    metadata: {length: long, name: rope}'
    text = MANIFEST.replace('\n  tune: waltz', inner).replace('  name: chime', '  name: chime\n  mood: merry')
    refused = await applied(custom, text)
    assert refused.status == 400
    assert '.metadata.mood: field not declared in schema' in refused.json['message']
    assert '.spec.template.metadata.length: field not declared in schema' in refused.json['message']


@conformance('FieldValidation should detect duplicates in a CR when preserving unknown fields')
async def test_a_duplicate_key_is_reported_with_its_line(custom, define):
    await custom.declare(define({'type': 'object', PRESERVE: True, 'properties': SPEC}))
    text = MANIFEST.replace('  tune: waltz', '  volume: loud\n  tune: waltz\n  tune: polka')
    refused = await applied(custom, text)
    assert refused.status == 400
    assert 'line 11: key "tune" already set in map' in refused.json['message']
    created = await custom.api.post(
        f'{custom.path}?fieldValidation=Strict', text.encode(), content_type='application/yaml'
    )
    assert created.status == 400
    assert 'line 11: key "tune" already set in map' in created.json['message']
    warned = await applied(custom, text, 'Warn')
    assert warned.status == 201
    assert 'line 11: key \\"tune\\" already set in map' in warned.headers['Warning']
