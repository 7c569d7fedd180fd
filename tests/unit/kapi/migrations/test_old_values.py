"""Single values of earlier releases. `tests/servers/kapi/migrations` has the pass over a whole store."""

import asyncio
from unittest.mock import Mock

import orjson
import pytest

from kapi.addons import ADDON_MANAGER
from kapi.kinds import GOVERNING, KINDS
from kapi.migrations.forms import OldForms
from kapi.migrations.misfiled import KeyMismatchRepair
from kapi.migrations.unconverted import Unconverted
from kapi.schemas.props import PRESERVE_UNKNOWN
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


def converted(prefix, api_version, kind, metadata=PLACE, **fields):
    key = '/'.join(filter(None, ('/registry', prefix, metadata.get('namespace'), metadata['name'])))
    value = orjson.dumps({'apiVersion': api_version, 'kind': kind, 'metadata': metadata, **fields})
    found = OldForms((*KINDS, *GOVERNING)).converted(key, value)
    assert found.startswith(b'{"kind"'), 'it was left as it is stored'
    return orjson.loads(found)


@pytest.mark.parametrize(('old', 'new'), [(2**31, 2**31 - 1), (-(2**40), -(2**31))])
def test_a_number_beyond_an_int_or_string_becomes_the_nearest_one_and_its_neighbours_stay(old, new):
    ports = [{'port': 80, 'targetPort': target} for target in (old, 'http', 8080)]
    service = converted('services', 'v1', 'Service', PLACE | {'deletionTimestamp': None}, spec={'ports': ports})
    assert [port['targetPort'] for port in service['spec']['ports']] == [new, 'http', 8080]


@pytest.mark.parametrize(
    'data',
    [{'state': 1}, {'spec': {'template': ['$patch']}}, {'spec': {'template': {'$patch': 'replace', 'spec': {}}}}],
)
def test_the_revision_of_another_controller_keeps_its_data(data):
    assert converted('apps/controllerrevisions', 'apps/v1', 'ControllerRevision', data=data)['data'] == data


@pytest.mark.parametrize(
    ('old', 'new'),
    [
        ({'additionalProperties': True}, {PRESERVE_UNKNOWN: True}),
        ({'additionalProperties': {'type': 'string'}}, {'additionalProperties': {'type': 'string'}}),
    ],
)
def test_a_schema_that_kept_whole_values_goes_on_keeping_them(old, new):
    def schema(items):
        return {'openAPIV3Schema': {'properties': {'spec': {'type': 'array', 'items': items}}}}

    spec = {'group': 'a.io', 'names': {'kind': 'Thing'}, 'versions': [{'name': 'v1', 'schema': schema(old)}]}
    group = 'apiextensions.k8s.io'
    crd = converted(
        f'{group}/customresourcedefinitions', f'{group}/v1', 'CustomResourceDefinition', {'name': 'a'}, spec=spec
    )
    assert crd['spec']['versions'][0]['schema'] == schema(new)


def test_the_status_of_the_metrics_api_keeps_its_manager():
    entries = [{'manager': 'kube-apiserver'}, {'manager': 'kube-apiserver', 'subresource': 'status'}]
    metadata = {'name': 'v1beta1.metrics.k8s.io', 'managedFields': entries}
    service = converted('apiregistration.k8s.io/apiservices', 'apiregistration.k8s.io/v1', 'APIService', metadata)
    assert [entry['manager'] for entry in service['metadata']['managedFields']] == [ADDON_MANAGER, 'kube-apiserver']


@pytest.mark.parametrize(
    ('key', 'name'), [('/registry/ranges/serviceips/10.96.0.7', 'b'), ('/registry/a.io/things/a', 'a')]
)
def test_a_custom_resource_is_repaired_and_a_key_of_the_servers_own_is_not(key, name):
    repaired = KeyMismatchRepair(KINDS).repaired(key, b'{"metadata":{"name":"b"}}')
    assert orjson.loads(repaired) == {'metadata': {'name': name}}


@pytest.mark.parametrize('value', [b'{', b'{}', b'[]', b'{"metadata":1}'])
def test_a_value_that_is_no_object_is_not_repaired(value):
    assert KeyMismatchRepair(KINDS).repaired(MAP, value) == value
