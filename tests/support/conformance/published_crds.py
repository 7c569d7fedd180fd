"""Definitions of custom resources, and the wait until their schemas are published."""

from typing import Any

import pytest

from kcore.meta.objects import Obj

conformance = pytest.mark.conformance
ADDED = ('metadata', 'apiVersion', 'kind')
PRESERVE = 'x-kubernetes-preserve-unknown-fields'

MENU: Obj = {
    'type': 'object',
    'description': 'What a canteen serves.',
    'properties': {
        'spec': {
            'type': 'object',
            'description': 'The offer of one day.',
            'properties': {
                'dishes': {
                    'type': 'array',
                    'description': 'The dishes in their order.',
                    'items': {
                        'type': 'object',
                        'required': ['title'],
                        'properties': {
                            'title': {'type': 'string', 'description': 'As on the board.'},
                            'cents': {'type': 'integer', 'description': 'The price.'},
                            'served': {'type': 'string', 'enum': ['Hot', 'Cold']},
                            'sides': {'type': 'array', 'description': 'What comes along.', 'items': {'type': 'string'}},
                        },
                    },
                }
            },
        },
        'status': {'type': 'object', 'description': 'What is sold out.'},
    },
}


def crd(group: str, kind: str, schema: Obj, *versions: str) -> Obj:
    """A definition of `group`.example.com; the first version is stored."""
    plural = f'{kind.lower()}s'
    return {
        'metadata': {'name': f'{plural}.{group}.example.com'},
        'spec': {
            'group': f'{group}.example.com',
            'scope': 'Namespaced',
            'names': {'plural': plural, 'singular': kind.lower(), 'kind': kind},
            'versions': [
                {'name': v, 'served': True, 'storage': v == versions[0], 'schema': {'openAPIV3Schema': schema}}
                for v in versions
            ],
        },
    }


async def published(api: Any, group: str, version: str, kind: str) -> Obj | None:
    """The v2 definition without what the server adds; the v3 document must agree on whether there is one."""
    name = f'com.example.{group}.{version}.{kind}'
    found = (await api.get('/openapi/v2')).json['definitions'].get(name)
    v3 = await api.get(f'/openapi/v3/apis/{group}.example.com/{version}')
    assert (found is not None) == (v3.status == 200 and name in v3.json['components']['schemas'])
    if found is None:
        return None
    assert found['x-kubernetes-group-version-kind'] == [
        {'group': f'{group}.example.com', 'version': version, 'kind': kind}
    ]
    if 'properties' not in found:
        assert found.keys() == {'type', 'x-kubernetes-group-version-kind'}
        return found
    assert set(ADDED) <= found['properties'].keys()
    own = {k: v for k, v in found['properties'].items() if k not in ADDED}
    return {**{k: v for k, v in found.items() if not k.startswith('x-kubernetes-group')}, 'properties': own}
