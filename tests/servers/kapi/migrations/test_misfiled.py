"""Objects that 0.5.0 stored with the type, name or namespace of a webhook's patch."""

import orjson

from kapi.storage.urls import open_storage
from tests.support.kapi.stored import migrate

MAPS = '/api/v1/namespaces/default/configmaps'


def stored(name, kind='ConfigMap', version='v1', wrong=()):
    metadata = {'labels': {'name': name}, 'name': name, 'namespace': 'default', 'uid': name} | dict(wrong)
    return orjson.dumps({'kind': kind, 'apiVersion': version, 'metadata': metadata})


async def test_an_object_that_contradicts_its_key_is_listed_changed_and_deleted(serve, env):
    storage = open_storage('memory://', env)
    faults = {
        'a': {'kind': 'Other'},
        'b': {'version': 'v1beta1'},
        'c': {'wrong': {'name': 'other'}},
        'd': {'wrong': {'namespace': 'kube-public'}},
        'e': {},
    }
    for name, fault in faults.items():
        await storage.create(f'/registry/configmaps/default/{name}', stored(name, **fault))
    await migrate(storage)
    async with serve(storage) as world:
        api = await world.user('admin', 'system:masters')
        listed = [item['metadata'] for item in (await api.get(MAPS)).json['items']]
        assert [(meta['namespace'], meta['name']) for meta in listed] == [('default', name) for name in faults]
        assert (await api.patch(f'{MAPS}/c', {'data': {'k': 'v'}})).status == 200
        assert b'other' not in (await storage.get('/registry/configmaps/default/c')).value
        async with api.watch(f'{MAPS}?watch=true&fieldSelector=metadata.name=a') as event:
            await event()
            await api.delete(MAPS)
            assert (await event())['object']['kind'] == 'ConfigMap'
        assert (await api.get(MAPS)).json['items'] == []


async def test_a_repaired_object_of_0_2_0_still_gets_its_defaults(env):
    storage = open_storage('memory://', env)
    await storage.create('/registry/secrets/default/a', b'{"apiVersion":"v1","kind":"Secret","metadata":{"name":"b"}}')
    await migrate(storage)
    found = orjson.loads((await storage.get('/registry/secrets/default/a')).value)
    assert (found['metadata']['name'], found.get('type')) == ('a', 'Opaque')
