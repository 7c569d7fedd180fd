"""Many definitions, and many objects of an edited one, stall no other request and leave no copies behind."""

import asyncio
import gc

import orjson
import pytest

from kapi.crd import openapi
from kapi.crd.conversion import VersionView
from kapi.server import openapiv2
from kapi.server.openapi import OpenApi
from kapi.storage.entries import CacheEntry
from tests.support.kapi.crd.fixtures import CRDS, definition
from tests.support.kapi.iterations import calls_by_iteration

NAME = 'crontabs.stable.example.com'


def in_group(group):
    return orjson.loads(orjson.dumps(definition()).replace(b'stable.', group.encode() + b'.'))


async def set_default(custom, value):
    """Edit the definition so that each stored object is served with another default, and wait until that holds."""
    edited = definition({'type': 'object', 'default': {}, 'properties': {'n': {'type': 'integer', 'default': value}}})
    assert (await custom.api.patch(f'{CRDS}/{NAME}', edited)).status == 200
    async with asyncio.timeout(20):
        while (await custom.api.get(f'{custom.path}/x0')).json.get('spec') != {'n': value}:
            pass


async def test_a_new_definition_builds_only_its_own_part_of_openapi_v2(custom, monkeypatch):
    await custom.declare(in_group('a'))
    built = calls_by_iteration(monkeypatch, OpenApi, '_build')
    await custom.api.get('/openapi/v2')
    assert len(built) > 5
    built.clear()
    await custom.declare(in_group('b'))
    for reply in await asyncio.gather(*(custom.api.get('/openapi/v2') for _ in range(2))):
        assert {'com.example.a.v1.CronTab', 'com.example.b.v1.CronTab'} <= reply.json['definitions'].keys()
    assert [kind.resource.group for calls in built for kinds in calls for kind in kinds] == ['b.example.com']


async def test_a_definition_can_be_deleted_during_a_build_of_openapi_v2(world, custom):
    await custom.declare(definition())
    building = world.server.openapi.v2(protobuf=False)
    building.send(None)  # returns only if the build pauses
    await custom.api.delete(f'{CRDS}/{NAME}')
    async with asyncio.timeout(20):
        while (await custom.api.get('/apis/stable.example.com/v1')).status != 404:
            pass
    document, _ = await asyncio.create_task(building)
    assert b'crontabs' not in document


async def test_concurrent_requests_share_the_build_of_an_openapi_v3_document(world, monkeypatch):
    built = calls_by_iteration(monkeypatch, OpenApi, '_build')
    await asyncio.gather(*(world.server.openapi.v3('api/v1') for _ in range(3)))
    assert sum(map(len, built)) == 1


async def test_the_index_of_openapi_v3_builds_one_document_in_an_iteration(api, monkeypatch):
    built = calls_by_iteration(monkeypatch, OpenApi, '_build')
    await api.get('/openapi/v3')
    assert set(map(len, built)) == {1}


@pytest.mark.parametrize(
    ('module', 'walk'), [(openapi, '_published'), (openapiv2, '_converting'), (openapiv2, '_schema')]
)
async def test_openapi_pauses_inside_a_large_schema(world, custom, monkeypatch, module, walk):
    part = {'type': 'object', 'properties': {f'f{n}': {'type': 'string'} for n in range(60)}}
    await custom.declare(definition({'type': 'object', 'properties': {f'p{n}': part for n in range(100)}}))
    fields = calls_by_iteration(monkeypatch, module, walk)
    await world.server.openapi.v2(protobuf=True)
    await asyncio.sleep(0)
    assert sum(map(len, fields)) > 6_000
    assert max(map(len, fields)) < 3_000


async def test_the_first_list_after_an_edit_pauses_and_frees_the_earlier_forms(custom, monkeypatch):
    await custom.declare(definition())
    for number in range(12):
        await custom.create(metadata={'name': f'x{number}', 'annotations': {'a': 'x' * 200_000}})
    copies = []
    for value in range(4):
        await set_default(custom, value)
        with monkeypatch.context() as patch:
            converted = calls_by_iteration(patch, VersionView, '_settled')
            assert [item['spec']['n'] for item in (await custom.api.get(custom.path)).json['items']] == [value] * 12
        assert max(map(len, converted)) == 1
        copies.append(sum(type(one) is CacheEntry and one.key.endswith('/x5') for one in gc.get_objects()))
    assert copies[-1] <= copies[1]
