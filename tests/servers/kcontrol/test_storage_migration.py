"""StorageVersionMigrations on the real API server, checked against what its store holds."""

import asyncio

import orjson

from kcontrol.controllers.storagemigration import reconcile
from kcore.meta.gvk import CRDS, NAMESPACES, STORAGEVERSIONMIGRATIONS, Resource
from kcore.meta.objects import get_condition

SITES = Resource('example.com', 'v1', 'sites', 'Site')
NAME = SITES.qualified
SCHEMA = {'openAPIV3Schema': {'type': 'object', 'x-kubernetes-preserve-unknown-fields': True}}


def stored_as(storage: str) -> dict:
    return {'versions': [{'name': v, 'served': True, 'storage': v == storage, 'schema': SCHEMA} for v in ('v1', 'v2')]}


async def sites_of_v1(admin) -> None:
    """Store three sites as v1, one of them being deleted, and make v2 the storage version."""
    names = {'group': SITES.group, 'scope': 'Namespaced', 'names': {'kind': 'Site', 'plural': 'sites'}}
    await admin.create(CRDS, {'metadata': {'name': NAME}, 'spec': names | stored_as('v1')})
    await asyncio.sleep(1)
    for name in 'abc':
        meta = {'name': name, 'namespace': 'default', 'finalizers': ['example.com/hold']}
        await admin.create(SITES, {'metadata': meta, 'spec': {'of': name}})
    await admin.patch(CRDS, NAME, {'spec': stored_as('v2')})
    await admin.delete(SITES, 'c', 'default')


async def migrate(admin, name: str, **resource: str) -> None:
    await admin.create(STORAGEVERSIONMIGRATIONS, {'metadata': {'name': name}, 'spec': {'resource': resource}})


async def outcome(admin, name: str) -> dict[str, str]:
    """The messages of a migration's true conditions."""
    status = (await admin.get(STORAGEVERSIONMIGRATIONS, name)).get('status', {})
    return {c['type']: c['message'] for c in status.get('conditions', ()) if c['status'] == 'True'}


async def test_a_migration_stores_every_object_anew_and_trims_the_stored_versions(plane, admin, monkeypatch):
    monkeypatch.setattr(reconcile, 'PATCHES_MAX', 2)
    await sites_of_v1(admin)
    await migrate(admin, 'sites', group=SITES.group, resource='sites')
    await migrate(admin, 'sites-again', group=SITES.group, resource='sites')
    await plane.controllers('storageversionmigrator')
    await asyncio.sleep(2)
    assert [await outcome(admin, name) for name in ('sites', 'sites-again')] == [{'Succeeded': ''}] * 2
    page = await plane.server.cache.storage.list('/registry/example.com/sites/')
    held = [orjson.loads(item.value) for item in page.items]
    assert [(site['apiVersion'], site['spec']['of']) for site in held] == [('example.com/v2', name) for name in 'abc']
    crd = await admin.get(CRDS, NAME)
    assert crd['status']['storedVersions'] == ['v2']
    assert get_condition(crd, 'StorageMigrating')['reason'] == 'MigrationSucceeded'
    turns = [path.split('/')[-2] for _, _, path in plane.written if 'migrations/' in path]
    assert turns == sorted(turns), 'the second migration waits for the first'


async def test_the_stored_versions_stay_if_the_definition_changes_during_a_migration(plane, admin):
    def change_back(_agent: str, path: str) -> None:
        if path.endswith('/sites/c'):
            plane.start(admin.patch(CRDS, NAME, {'spec': stored_as('v1')}))

    await sites_of_v1(admin)
    plane.on_write = change_back
    await plane.controllers('storageversionmigrator')
    await migrate(admin, 'sites', group=SITES.group, resource='sites')
    await asyncio.sleep(2)
    crd = await admin.get(CRDS, NAME)
    assert crd['status']['storedVersions'] == ['v1', 'v2']
    assert 'generation mismatch' in get_condition(crd, 'StorageMigrating')['message']


async def test_a_migration_outlasts_a_busy_server_but_fails_for_a_refusal_or_an_impossible_resource(plane, admin):
    await sites_of_v1(admin)
    plane.cluster.faults.add(verb='patch', resource='sites', status=403)
    plane.cluster.faults.add(verb='patch', resource='namespaces', status=500, count=3)
    await plane.controllers('storageversionmigrator')
    await migrate(admin, 'sites', group=SITES.group, resource='sites')
    for plural in ('namespaces', 'componentstatuses', 'unknowns'):
        await migrate(admin, plural, resource=plural)
    await asyncio.sleep(30)
    assert await outcome(admin, 'namespaces') == {'Succeeded': ''}
    assert 'unhandled error' in (await outcome(admin, 'sites'))['Failed']
    assert (await admin.get(CRDS, NAME))['status']['storedVersions'] == ['v1', 'v2']
    assert 'does not support discovery operations' in (await outcome(admin, 'componentstatuses'))['Failed']
    assert (await outcome(admin, 'unknowns')).keys() == {'Running'}
    await asyncio.sleep(40)
    assert await outcome(admin, 'unknowns') == {'Failed': 'resource does not exist in discovery'}


async def test_a_kind_that_its_groups_preferred_version_lacks_is_migrated_and_leaves_with_its_namespace(plane, admin):
    await sites_of_v1(admin)
    drafts = Resource(SITES.group, 'v1alpha1', 'drafts', 'Draft')
    version = {'name': drafts.version, 'served': True, 'storage': True, 'schema': SCHEMA}
    spec = {'group': drafts.group, 'scope': 'Namespaced', 'names': {'kind': 'Draft', 'plural': 'drafts'}}
    await admin.create(CRDS, {'metadata': {'name': drafts.qualified}, 'spec': spec | {'versions': [version]}})
    await admin.create(NAMESPACES, {'metadata': {'name': 'doomed'}})
    await plane.controllers('storageversionmigrator', 'namespace')
    await asyncio.sleep(1)
    await admin.create(drafts, {'metadata': {'name': 'a', 'namespace': 'doomed'}})
    await migrate(admin, 'drafts', group=drafts.group, resource='drafts')
    await admin.delete(NAMESPACES, 'doomed')
    await asyncio.sleep(8)  # a namespace keeps its content for 5 s
    assert await outcome(admin, 'drafts') == {'Succeeded': ''}
    assert (await admin.list(drafts)).items == []
