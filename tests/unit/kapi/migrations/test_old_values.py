"""Single values of earlier releases. `tests/servers/kapi/migrations` has the pass over a whole store."""

import asyncio
from unittest.mock import Mock

import orjson
import pytest

from kapi.kinds import KINDS
from kapi.migrations.forms import OldForms
from kapi.migrations.misfiled import KeyMismatchRepair
from kapi.migrations.unconverted import Unconverted
from kapi.storage.urls import open_storage
from kcore.meta.objects import get_path
from kcore.sim import World
from tests.support.kapi.storage.drivers import setting

MAP = '/registry/configmaps/default/a'
NAMESPACE = '/registry/namespaces/a'
KINDS_OF = {MAP: 'ConfigMap', NAMESPACE: 'Namespace'}
PLACE = {'name': 'a', 'namespace': 'default'}


def stored(key, metadata):
    return orjson.dumps({'kind': KINDS_OF[key], 'apiVersion': 'v1', 'metadata': metadata})


@pytest.mark.parametrize(
    ('key', 'metadata', 'right'),
    [
        (MAP, PLACE | {'name': 'b'}, PLACE),
        (MAP, PLACE | {'name': 'ab'}, PLACE),
        (MAP, PLACE | {'namespace': 'other'}, PLACE),
        (MAP, {'name': 'a'}, PLACE),
        (MAP, {'namespace': 'default'}, PLACE),
        (MAP, {'labels': PLACE, 'name': 'b', 'namespace': 'other'}, {'labels': PLACE, **PLACE}),
        (NAMESPACE, PLACE, {'name': 'a'}),
    ],
)
def test_the_key_decides_on_the_name_and_the_namespace(key, metadata, right):
    repaired = KeyMismatchRepair(KINDS).repaired(key, stored(key, metadata))
    assert orjson.loads(repaired)['metadata'] == right


@pytest.mark.parametrize(('key', 'metadata'), [(MAP, PLACE), (NAMESPACE, {'name': 'a'})])
def test_an_object_that_agrees_with_its_key_is_not_decoded(monkeypatch, key, metadata):
    spy = Mock(wraps=orjson)
    monkeypatch.setattr('kapi.migrations.misfiled.orjson', spy)
    value = stored(key, metadata)
    assert KeyMismatchRepair(KINDS).repaired(key, value) is value
    spy.loads.assert_not_called()


@pytest.mark.parametrize(
    ('field', 'old', 'new'),
    [
        ('eventTime', '2030-01-02T03:04:05.000006Z', '2030-01-02T03:04:05.000006Z'),
        ('eventTime', '2030-01-02T03:04:05Z', '2030-01-02T03:04:05.000000Z'),
        ('lastTimestamp', '2030-01-02t03:04:05z', '2030-01-02T03:04:05Z'),
        ('lastTimestamp', '2030-01-02T3:04:05Z', '2030-01-02T03:04:05Z'),
        ('unknown', 1, None),
    ],
)
def test_a_valid_value_is_normalised_and_one_that_only_an_earlier_release_took_is_mended(field, old, new):
    value = orjson.dumps({'apiVersion': 'v1', 'kind': 'Event', 'metadata': PLACE, field: old})
    assert get_path(orjson.loads(OldForms(KINDS).converted('/registry/events/default/a', value)), field) == new


@pytest.mark.parametrize('key', ['/registry/events/default/a', '/registry/apps/deployments/default/a'])
@pytest.mark.parametrize(('ttl_s', 'left'), [(0, 1), (10, 0), (30, 1)])
def test_an_update_in_an_unconverted_store_sets_the_time_to_live(key, ttl_s, left):
    async def main():
        inner = open_storage('memory://', world.host('api').env)
        storage = Unconverted(inner, OldForms(KINDS), '/registry/', as_stored=False)
        await storage.create(key, b'first', ttl_s=5)
        await storage.update(key, setting(b'second'), ttl_s=ttl_s)
        await asyncio.sleep(20)  # of virtual time
        assert len((await storage.list('/registry/')).items) == left

    world = World(1)
    world.run(main())
