"""The real kubectl validates and explains custom resources by their published schemas.

The life of a definition, defaulting, selectors and conversion stand in tests/servers/kapi/crd.
"""

import re
from typing import Any

import pytest

from kcore.meta.objects import Obj
from tests.support.conformance.published_crds import MENU, PRESERVE, conformance, crd, published

EXPLAINED = {
    'menus': 'What a canteen serves.*FIELDS:.*apiVersion.*<string>.*APIVersion defines.*spec.*<Object>.*one day',
    'menus.metadata': "DESCRIPTION:.*Standard object's metadata.*FIELDS:.*<string>.*CreationTimestamp is a timestamp",
    'menus.spec.dishes': r'dishes.*<\[\]Object>.*their order.*FIELDS:.*sides.*<\[\]string>.*comes along.*on the board',
}


async def accepts_anything(kubectl: Any, body: Obj) -> None:
    """Check that kubectl's validation accepts the object, with both create and apply."""
    for verb in ('create', 'apply'):
        assert 'created' in await kubectl(verb, '-f', '-', stdin=body)
        await kubectl('delete', body['kind'].lower(), body['metadata']['name'])


@conformance('CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for CRD with validation schema')
async def test_kubectl_validates_and_explains_custom_resources_by_their_published_schema(custom, kubectl):
    await custom.declare(crd('schema', 'Menu', MENU, 'v1'))
    assert await published(custom.api, 'schema', 'v1', 'Menu') == MENU
    body = {'apiVersion': 'schema.example.com/v1', 'kind': 'Menu', 'metadata': {'name': 'monday'}}
    await accepts_anything(kubectl, {**body, 'spec': {'dishes': [{'title': 'soup'}]}})
    for verb in ('create', 'apply'):
        unknown = await kubectl(verb, '-f', '-', stdin={**body, 'spec': {'music': True}}, fails=True)
        assert 'unknown field "spec.music"' in unknown
        absent = await kubectl(verb, '-f', '-', stdin={**body, 'spec': {'dishes': [{'cents': 450}]}}, fails=True)
        assert 'spec.dishes[0].title: Required value' in absent
        tepid = {'dishes': [{'title': 'soup', 'served': 'Tepid'}]}
        wrong = await kubectl(verb, '-f', '-', stdin={**body, 'spec': tepid}, fails=True)
        assert 'Unsupported value: "Tepid"' in wrong
    for path, pattern in EXPLAINED.items():
        assert re.search(pattern, await kubectl('explain', path), re.DOTALL), path
    assert 'field "drinks" does not exist' in await kubectl('explain', 'menus.spec.drinks', fails=True)


@pytest.mark.parametrize(
    ('schema', 'body', 'explained'),
    [
        pytest.param(
            {'type': 'object', PRESERVE: True},
            {'extra': {'cakes': [{'fruit': 'plum'}]}},
            '<empty>',
            marks=conformance(
                'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for CRD without validation schema'
            ),
        ),
        pytest.param(
            {'type': 'object', PRESERVE: True, 'properties': {'spec': {'type': 'object'}}},
            {'extra': {'cakes': [{'fruit': 'plum'}]}},
            'KIND:       Menu',
            marks=conformance(
                'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for CRD preserving unknown fields at the '
                'schema root'
            ),
        ),
        pytest.param(
            {
                'type': 'object',
                'description': 'Unknown fields below spec.',
                'properties': {'spec': {'type': 'object', PRESERVE: True}},
            },
            {'spec': {'cook': None, 'cakes': [{'fruit': 'plum'}]}},
            'Unknown fields below spec.',
            marks=conformance(
                'CustomResourcePublishOpenAPI [Privileged:ClusterAdmin] works for CRD preserving unknown fields in an '
                'embedded object'
            ),
        ),
    ],
    ids=['without schema', 'at the root', 'in an embedded object'],
)
async def test_kubectl_accepts_unknown_fields_where_the_schema_preserves_them(custom, kubectl, schema, body, explained):
    await custom.declare(crd('any', 'Menu', schema, 'v1'))
    assert await published(custom.api, 'any', 'v1', 'Menu') is not None
    whole = {'apiVersion': 'any.example.com/v1', 'kind': 'Menu', 'metadata': {'name': 'monday'}, **body}
    await accepts_anything(kubectl, whole)
    assert explained in await kubectl('explain', 'menus')
