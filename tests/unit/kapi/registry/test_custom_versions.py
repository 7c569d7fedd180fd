"""Writes of a custom resource whose served version differs from the stored one, or whose schema prunes a patch."""

import pytest

from kapi.admission.chain import AdmissionChain
from kapi.errors import InternalError
from kapi.kinds.compare import without_fields
from kapi.registry.catalog import Catalog
from kapi.registry.kind import Kind
from kapi.registry.store import Registry
from kapi.storage.codec import encode
from kapi.storage.entries import CacheEntry
from kapi.worker import Worker
from kcore.meta.gvk import Resource
from kcore.meta.schema import ANY
from tests.support.kapi.registry import HELD, NAME, NAMESPACE, Objects, write

SERVED = Resource('example.com', 'v2', 'configmaps', 'Settings')


class Conversion:
    """Changes only the apiVersion, and fails for an object that has the field `poison`."""

    def __init__(self):
        self.storage_version = 'example.com/v1'
        self.bypasses = []

    async def served(self, entries, *, bypass_cache=False):
        self.bypasses.append(bypass_cache)
        return [CacheEntry(e.key, encode(e.obj | {'apiVersion': SERVED.api_version}), e.rv) for e in entries]

    async def stored(self, obj):
        if 'poison' in obj:
            raise InternalError('the conversion failed')
        return obj | {'apiVersion': self.storage_version}


def without_unknown(_resource, obj, _validation):
    return without_fields(obj, 'unknown') | {'metadata': without_fields(obj['metadata'], 'unknown')}, []


@pytest.fixture
def things(cache, env, reviewer):
    registry = Registry(
        cache,
        env,
        AdmissionChain([reviewer]),
        lambda _: ANY,
        Catalog(()),
        conform=without_unknown,
        worker=Worker(env.disk),
    )
    objects = Objects(registry, 'configmaps')
    objects.kind = Kind(SERVED, conversion=Conversion())
    return objects


async def test_the_client_and_admission_see_the_served_version_and_the_store_has_its_own(things, reviewer):
    responses = [await things.create(HELD), await things.update(spec={'a': 1}), (await things.delete())[0]]
    reviewed = [obj for a in reviewer.seen for obj in (a.obj, a.old) if obj]
    assert [obj['apiVersion'] for obj in (*responses, *reviewed)] == ['example.com/v2'] * 7
    assert (await things.stored())['apiVersion'] == 'example.com/v1'


async def test_only_a_read_that_may_be_stale_takes_an_earlier_conversion(things):
    await things.create()
    for any_version in (False, True):
        await things.registry.get(things.kind, NAMESPACE, NAME, any_version=any_version)
    assert things.kind.conversion.bypasses == [True, True, False]


async def test_a_dry_run_fails_if_its_object_cannot_be_converted(things):
    with pytest.raises(InternalError):
        await things.create(how=write(dry_run=True), poison=True)
    await things.create()
    with pytest.raises(InternalError):
        await things.update(how=write(dry_run=True), poison=True)


async def test_a_status_without_its_subresource_is_created_like_any_field(things):
    assert (await things.create(status={'a': 1}))['status'] == {'a': 1}


@pytest.mark.parametrize('verb', ['create', 'update'])
@pytest.mark.parametrize('source', ['webhook', 'apply'])
@pytest.mark.parametrize('is_storage_version', [True, False])
async def test_unknown_fields_are_pruned_except_those_that_the_storage_version_may_know(
    things, reviewer, *, verb, source, is_storage_version
):
    def add_unknown(obj):
        obj['unknown'] = obj['metadata']['unknown'] = 1

    if is_storage_version:
        things.kind.conversion.storage_version = SERVED.api_version
    if verb == 'update':
        await things.create()
    if source == 'webhook':
        reviewer.patch = add_unknown
        written = await getattr(things, verb)()
    else:
        written = await getattr(things, verb)({'unknown': 1}, write(needs_pruning=True), unknown=1)
    assert 'unknown' not in written['metadata']
    assert ('unknown' in written) != is_storage_version
