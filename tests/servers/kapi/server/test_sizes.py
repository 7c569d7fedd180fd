"""What is accepted can be served in every form, and a small request causes no large work."""

import orjson
import pytest
import yaml

from kapi.schemas import protoencode, sizes
from kapi.storage import compression
from tests.support.cost import counted_work
from tests.support.kapi.crd.fixtures import custom, definition
from tests.support.memory import allocations

__all__ = ['custom']

MAPS = '/api/v1/namespaces/default/configmaps'
PODS = '/api/v1/namespaces/default/pods'
PROTOBUF = 'application/vnd.kubernetes.protobuf'
TABLE = 'application/json;as=Table;g=meta.k8s.io;v=v1'
CSV = '"a","b"\n' * 125_000


def nested(levels):
    return b'{"a":' * levels + b'1' + b'}' * levels


def config_map(text):
    return {'apiVersion': 'v1', 'kind': 'ConfigMap', 'metadata': {'name': 'a'}, 'data': {'a': text}}


def with_list(items, **more):
    return definition({'type': 'object', 'properties': {'items': {'type': 'array', 'items': items, **more}}})


async def test_each_depth_is_refused_or_can_be_read_in_every_form(custom):
    await custom.declare(definition())
    api = custom.api
    statuses = set()
    for levels in range(238, 256):
        body = orjson.dumps(custom.obj(f'n{levels}', 0)).replace(b'"spec":0', b'"spec":' + nested(levels))
        statuses.add((await api.post(custom.path, body)).status)
    assert statuses == {201, 400}
    for accept in ('application/json', 'application/yaml', TABLE):
        query = {'includeObject': 'Object', 'pretty': 'true'}
        assert (await api.get(custom.path, headers={'Accept': accept}, params=query)).status == 200
    async with api.watch(f'{custom.path}?watch=1&includeObject=Object', headers={'Accept': TABLE}) as event:
        assert orjson.dumps(await event())


async def test_a_dry_run_takes_the_same_depths_as_a_write(custom):
    async def statuses(levels, params):
        body = orjson.dumps(custom.obj(f'n{levels}', 0)).replace(b'"spec":0', b'"spec":' + nested(levels))
        created = await custom.api.post(custom.path, body, params=params)
        patched = await custom.api.patch(f'{custom.path}/old', b'{"spec":%b}' % nested(levels), params=params)
        return created.status, patched.status

    await custom.declare(definition())
    await custom.api.post(custom.path, custom.obj('old', {}))
    seen = set()
    for levels in range(238, 252):
        rehearsed = await statuses(levels, {'dryRun': 'All'})
        assert rehearsed == await statuses(levels, {}), levels
        seen.add(rehearsed)
    assert seen == {(201, 200), (400, 400)}


@pytest.mark.parametrize('text', [CSV, '\x01' * 2**20], ids=['quotes', 'control characters'])
async def test_a_config_map_of_a_megabyte_is_stored_however_long_its_json_is(api, text):
    async with api.watch(f'{MAPS}?watch=1&fieldSelector=metadata.name=a', read_bufsize=2**23) as event:
        made = await api.post(MAPS, protoencode.encode(config_map(text)), content_type=PROTOBUF)
        assert made.status == 201, made.text
        assert (await event())['object'] == made.json
    assert made.json['metadata']['managedFields']
    assert (await api.patch(f'{MAPS}/a', {})).json == made.json
    held = (await api.patch(f'{MAPS}/a', {'metadata': {'finalizers': ['example.com/a']}})).json
    assert (await api.delete(f'{MAPS}/a')).status == 200
    exact = {'resourceVersion': held['metadata']['resourceVersion'], 'resourceVersionMatch': 'Exact'}
    assert held['data'] in [item['data'] for item in (await api.get(MAPS, params=exact)).json['items']]
    read = await api.get(f'{MAPS}/a', headers={'Accept': 'application/yaml'})
    assert yaml.load(read.text, yaml.CSafeLoader)['data'] == {'a': text}


async def test_an_object_whose_json_exceeds_the_stores_limit_is_stored_compressed(world, api):
    assert (await api.post(MAPS, config_map(CSV))).status == 201
    stored = (await world.server.storage.get('/registry/configmaps/default/a')).value
    assert orjson.loads(compression.expanded(stored))['data'] == {'a': CSV}


async def test_a_custom_resource_counts_as_json(custom):
    await custom.declare(definition())
    refused = await custom.create({'a': CSV})
    assert (refused.status, refused.json['message'].rpartition(', ')[2]) == (413, 'the limit is 1572864')


async def test_a_set_takes_memory_by_its_size(custom):
    await custom.declare(with_list({'type': 'integer'}, **{'x-kubernetes-list-type': 'set'}))
    with allocations() as allocated:
        reply = await custom.create({'items': [*range(5_000), 0]})
    assert reply.status == 422
    assert allocated.peak < 5_000 * 1_500


async def test_defaults_may_add_only_as_much_as_a_request(custom):
    await custom.declare(
        with_list({'type': 'object', 'properties': {'a': {'type': 'string', 'default': 'x' * 20_000}}})
    )
    with allocations() as allocated:
        reply = await custom.create({'items': [{}] * 5_000})
    assert reply.status == 413
    assert 'the defaults of the schema add more than the limit' in reply.json['message']
    assert allocated.peak < 20 * 2**20


async def test_too_many_values_are_refused_before_they_are_built(api):
    with counted_work() as count:
        reply = await api.post(PODS, {'metadata': {'name': 'a'}, 'spec': {'containers': [{}] * 1_000_000}})
    assert (reply.status, reply.json['message'].rpartition(', ')[2]) == (413, f'the limit is {sizes.VALUES_MAX}')
    assert count[0] < 50_000


async def test_the_number_of_containers_is_the_first_cause(api):
    reply = await api.post(PODS, {'metadata': {'name': 'a'}, 'spec': {'containers': [{}] * 2_000}})
    assert '128' in reply.json['details']['causes'][0]['message']


async def test_an_object_that_an_earlier_release_stored_too_deeply_is_listed_without_indentation(world, custom):
    await custom.declare(definition())
    head = b'{"kind":"CronTab","apiVersion":"stable.example.com/v1","metadata":{"name":"x","namespace":"default"}'
    key = '/registry/stable.example.com/crontabs/default/x'
    await world.server.storage.create(key, b'%b,"spec":%b}' % (head, nested(253)))
    listed = await custom.api.get(custom.path, params={'pretty': 'true'})
    assert listed.json['items'][0]['spec'] == orjson.loads(nested(253))
