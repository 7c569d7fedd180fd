"""A workload of 0.2.0 keeps its stored pod template until a write changes it, so that no rollout starts by itself."""

import orjson
import pytest

from kapi.kinds import KINDS
from kapi.migrations.forms import OldForms
from kapi.migrations.unconverted import WORKLOADS, Unconverted, is_old_workload
from kapi.storage.codec import encode
from kapi.storage.urls import open_storage
from tests.support.kapi.storage.drivers import setting, take

DEPLOYMENT = f'{WORKLOADS}deployments/default/a'
REVISION = f'{WORKLOADS}controllerrevisions/default/a'
SECRET = '/registry/secrets/default/a'
PLACE = {'name': 'a', 'namespace': 'default'}
TEMPLATE = {'spec': {'hostNetwork': False, 'containers': [{'name': 'c', 'image': 'old'}]}}
"""Its normal form has defaults, and no `hostNetwork`."""
DATA = {'spec': {'template': TEMPLATE | {'$patch': 'replace'}}}
OLD = {
    DEPLOYMENT: {'apiVersion': 'apps/v1', 'kind': 'Deployment', 'metadata': PLACE, 'spec': {'template': TEMPLATE}},
    REVISION: {'apiVersion': 'apps/v1', 'kind': 'ControllerRevision', 'metadata': PLACE, 'data': DATA, 'revision': 1},
    SECRET: {'apiVersion': 'v1', 'kind': 'Secret', 'metadata': PLACE},
}
FORMS = OldForms(KINDS)


@pytest.fixture
async def inner(env):
    storage = open_storage('memory://', env)
    for key, obj in OLD.items():
        await storage.create(key, orjson.dumps(obj))
    return storage


@pytest.fixture
def storage(inner):
    return Unconverted(inner, FORMS, '/registry/', as_stored=True)


async def read(storage, key):
    return orjson.loads((await storage.get(key)).value)


def template_of(obj):
    return obj.get('data', obj)['spec']['template']


def editing(edit):
    async def change(current):
        obj = orjson.loads(current.value)
        edit(obj)
        return encode(obj)

    return change


def label(obj):
    obj['metadata']['labels'] = {'a': 'b'}


@pytest.mark.parametrize(
    ('key', 'value', 'is_old'),
    [
        (DEPLOYMENT, orjson.dumps(OLD[DEPLOYMENT]), True),
        (DEPLOYMENT, encode(OLD[DEPLOYMENT]), False),
        (SECRET, orjson.dumps(OLD[SECRET]), False),
    ],
    ids=['old', "today's form", 'no workload'],
)
def test_an_old_workload_is_known_by_its_key_and_the_order_of_its_fields(key, value, is_old):
    assert is_old_workload(key, value) is is_old


async def test_a_reader_gets_the_stored_templates_and_all_else_in_todays_form(storage):
    deployment = await read(storage, DEPLOYMENT)
    assert (deployment['spec']['template'], deployment['spec']['replicas']) == (TEMPLATE, 1)
    assert (await read(storage, REVISION))['data'] == DATA
    assert (await read(storage, SECRET))['type'] == 'Opaque'


@pytest.mark.parametrize('key', [DEPLOYMENT, REVISION])
async def test_without_kept_templates_a_reader_gets_normal_ones(inner, key):
    spec = template_of(await read(Unconverted(inner, FORMS, '/registry/', as_stored=False), key))['spec']
    assert (spec.get('hostNetwork'), spec['restartPolicy']) == (None, 'Always')


async def test_only_the_values_under_the_prefix_are_converted(inner):
    assert await read(Unconverted(inner, FORMS, WORKLOADS, as_stored=True), SECRET) == OLD[SECRET]


async def test_a_workload_without_a_normal_form_is_read_as_it_is_stored(storage, inner):
    odd = orjson.dumps(OLD[DEPLOYMENT] | {'spec': 1})
    await inner.update(DEPLOYMENT, setting(odd))
    assert (await storage.get(DEPLOYMENT)).value == odd


@pytest.mark.parametrize('key', OLD)
async def test_an_update_that_changes_nothing_writes_nothing(storage, inner, key):
    before = await inner.get(key)
    assert await storage.update(key, editing(lambda _: None)) == await storage.get(key)
    assert await inner.get(key) == before


@pytest.mark.parametrize('key', [DEPLOYMENT, REVISION])
async def test_an_update_of_other_fields_keeps_the_stored_template(storage, inner, key):
    returned = orjson.loads((await storage.update(key, editing(label))).value)
    assert returned == await read(storage, key)
    assert (returned['metadata']['labels'], template_of(returned)) == ({'a': 'b'}, template_of(OLD[key]))
    assert is_old_workload(key, (await inner.get(key)).value)


async def test_a_write_is_compared_with_a_normal_template_and_with_a_revisions_data_as_it_was_read(storage):
    seen = []
    for key in (DEPLOYMENT, REVISION):
        await storage.update(key, editing(seen.append))
    assert 'hostNetwork' not in template_of(seen[0])['spec']
    assert seen[1]['data'] == DATA


async def test_an_update_of_the_template_stores_todays_form(storage, inner):
    def set_image(obj):
        template_of(obj)['spec']['containers'][0]['image'] = 'new'

    await storage.update(DEPLOYMENT, editing(set_image))
    spec = template_of(await read(storage, DEPLOYMENT))['spec']
    assert (spec['containers'][0]['image'], spec.get('hostNetwork')) == ('new', None)
    await storage.update(DEPLOYMENT, editing(label))
    assert not is_old_workload(DEPLOYMENT, (await inner.get(DEPLOYMENT)).value)


async def test_a_watch_converts_the_previous_value_of_a_rewritten_object(storage, inner):
    before = await storage.get(SECRET)
    await inner.update(SECRET, setting(before.value))
    batches = storage.watch('/registry/secrets/', from_rv=before.rv)
    [event] = await take(batches, 1)
    await batches.aclose()
    assert (event.prev, event.value) == (before.value, before.value)
