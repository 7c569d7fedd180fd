"""The garbage collector with its informers and workers, on virtual time.

The rules are those of "Garbage Collection" and "Owners and Dependents" in Kubernetes' documentation, and of
docs/develop/irreversible-steps.md.
"""

import asyncio
from contextlib import nullcontext
from dataclasses import replace

import pytest
from prometheus_client import CollectorRegistry
from structlog.testing import capture_logs

from kclient.queue import OVERALL_BURST
from kcontrol.controllers.gc import reconcile
from kcontrol.controllers.gc.reconcile import ABSENT_MAX, PACED_KINDS, SYNC_S, Collector
from kcontrol.figures import GC_SYNC_ERRORS, Figures
from kcore.meta.gvk import CONFIGMAPS, CRDS, EVENTS, NODES, SECRETS, Resource
from kcore.sim import World
from tests.support.kcontrol.memory_api import MemoryApi, reference

KITES = Resource('example.com', 'v1', 'kites', 'Kite')
HOLD = 'example.com/hold'
GONE = {'apiVersion': 'v1', 'kind': 'Secret', 'name': 'gone', 'uid': 'uid-gone'}


class Site(MemoryApi):
    """The server, with a collector that runs during a scenario."""

    def __init__(self):
        self.world = World(1)
        super().__init__(self.world.host('manager').env, CONFIGMAPS, SECRETS, NODES, EVENTS, CRDS, KITES)
        self.c = self.context()

    def play(self, scenario):
        async def main():
            async with asyncio.TaskGroup() as group:
                self.c.informers.start(group)
                group.create_task(Collector(self.c).run())
                await self.settle()
                await scenario()
                raise Finished

        try:
            with capture_logs() as logs:
                self.world.run(main())
        except* Finished:
            self.c.queue.close()
        assert [entry for entry in logs if entry.get('exc_info')] == [], 'a crash is only logged'

    async def settle(self, seconds=1):
        """Let virtual time pass, which it does only when every task waits."""
        await asyncio.sleep(seconds)

    def events(self):
        return [(call.args[0]['metadata']['name'], call.args[2]) for call in self.c.recorder.event.call_args_list]


class Finished(Exception):
    """Ends the tasks of a scenario that has passed."""


@pytest.fixture
def api(monkeypatch):
    site = Site()
    monkeypatch.setattr(reconcile, 'discover', site.discover)
    return site


def blocking(owner):
    return reference(owner, blockOwnerDeletion=True)


# --- who is collected


@pytest.mark.parametrize('is_seen', [True, False], ids=['seen', 'unseen'])
@pytest.mark.parametrize(('of_owner', 'of_dependent'), [(SECRETS, CONFIGMAPS), (NODES, CONFIGMAPS), (NODES, NODES)])
def test_a_dependent_stays_while_its_owner_exists_and_goes_with_it(api, of_owner, of_dependent, is_seen):
    @api.play
    async def _():
        with nullcontext() if is_seen else api.gap(of_owner):
            api.add('dependent', of_dependent, owners=[reference(api.add('owner', of_owner))])
            await api.settle()
        await api.settle()
        assert api.objects.keys() == {'owner', 'dependent'}
        api.remove('owner')
        await api.settle()
        assert (api.objects, api.events()) == ({}, [])


@pytest.mark.parametrize('resource', [SECRETS, NODES])
def test_a_dependent_of_an_owner_that_is_cached_costs_no_request(api, resource):
    owner = api.add('owner', resource)

    @api.play
    async def _():
        api.requests.clear()
        api.add('dependent', owners=[reference(owner)])
        await api.settle()
        assert api.requests == []


def test_a_dependent_goes_although_no_watch_has_shown_its_owner_come_or_go(api):
    @api.play
    async def _():
        with api.gap(SECRETS):
            api.add('dependent', owners=[reference(api.add('owner', SECRETS))])
            await api.settle(2 * SYNC_S)
            api.remove('owner')
        await api.settle(SYNC_S + 1)
        assert api.objects == {}


def test_a_new_object_with_the_owners_name_keeps_no_dependent(api):
    api.add('dependent', owners=[reference(api.add('owner', SECRETS))])
    api.add('owner', SECRETS)

    @api.play
    async def _():
        assert (api.objects.keys(), api.events()) == ({'owner'}, [])


def test_a_dependent_with_an_owner_left_only_loses_the_references_to_the_others(api):
    api.add('dependent', owners=[GONE, blocking(api.add('going')), reference(api.add('staying'))])
    api.remove('going', 'Foreground')

    @api.play
    async def _():
        assert (api.objects.keys(), api.owners('dependent')) == ({'staying', 'dependent'}, ['staying'])


def test_an_owner_in_another_namespace_counts_as_absent_and_is_reported(api):
    api.add('dependent', owners=[reference(api.add('owner', SECRETS, namespace='other'))])

    @api.play
    async def _():
        assert (api.objects.keys(), api.events()) == ({'owner'}, [('dependent', 'OwnerRefInvalidNamespace')])


def test_a_cluster_scoped_object_with_a_namespaced_owner_is_reported_and_never_collected(api):
    api.add('node', NODES, owners=[GONE])

    @api.play
    async def _():
        assert (api.owners('node'), api.events()) == (['gone'], [('node', 'OwnerRefInvalidNamespace')])
        assert 'namespace' not in api.c.recorder.event.call_args.args[0]['metadata']


@pytest.mark.parametrize(
    ('namespace', 'mistake'),
    [('other', {}), ('default', {'name': 'misspelt'}), ('default', {'kind': 'ConfigMap'})],
    ids=['namespace', 'name', 'kind'],
)
def test_a_wrong_reference_to_an_unseen_owner_does_not_take_its_valid_dependents_along(api, namespace, mistake):
    @api.play
    async def _():
        with api.gap(SECRETS):
            owner = api.add('owner', SECRETS)
            api.add('wrong', namespace=namespace, owners=[reference(owner, **mistake)])
            await api.settle()
            api.add('valid', owners=[reference(owner)])
            await api.settle()
            assert api.objects.keys() == {'owner', 'valid'}


@pytest.mark.parametrize(
    ('verb', 'plural', 'code'),
    [('get', 'secrets', 403), ('get', 'secrets', 404), ('get', 'secrets', 500), ('delete', 'configmaps', 500)],
)
def test_a_dependent_stays_while_a_request_fails_and_goes_afterwards(api, verb, plural, code):
    api.add('dependent', owners=[GONE])
    api.faults[verb, plural] = code

    @api.play
    async def _():
        assert 'dependent' in api.objects
        api.faults.clear()
        await api.settle(3)
        assert api.objects == {}


@pytest.mark.parametrize('staying', [[], ['staying']], ids=['deletion', 'patch'])
@pytest.mark.parametrize('change', ['edit', 'replacement'])
def test_a_dependent_that_has_changed_since_it_was_cached_is_not_written(api, change, staying):
    api.add('dependent', owners=[reference(api.add(name, SECRETS)) for name in ('owner', *staying)])

    @api.play
    async def _():
        with api.gap(CONFIGMAPS):
            present = api.edit('dependent', ownerReferences=None) if change == 'edit' else api.add('dependent')
            api.remove('owner')
            await api.settle()
        await api.settle(3)
        assert api.objects['dependent'] == present


def test_a_new_object_of_a_dependents_name_is_spared_even_if_it_has_the_same_version(api):
    dependent = api.add('dependent', owners=[reference(api.add('owner', SECRETS))])

    @api.play
    async def _():
        with api.gap(CONFIGMAPS):
            api.add('dependent')['metadata']['resourceVersion'] = dependent['metadata']['resourceVersion']
            api.remove('owner')
            await api.settle()
            assert api.objects.keys() == {'dependent'}


def test_conflicts_do_not_wait_for_the_rate_limit_that_spares_a_failing_server(api):
    @api.play
    async def _():
        api.faults['delete', 'configmaps'] = 409
        for n in range(OVERALL_BURST + 20):
            api.add(f'dependent-{n}', owners=[GONE])
        await api.settle(0.001)
        api.faults.clear()
        await api.settle(0.1)
        assert api.objects == {}


def test_other_tasks_run_while_a_long_queue_is_examined_without_a_request(api):
    owner = api.add('owner', SECRETS)
    uids = [api.add(f'dependent-{n}', owners=[reference(owner)])['metadata']['uid'] for n in range(300)]

    @api.play
    async def _():
        for uid in uids:
            api.c.queue.add(uid)
        while len(api.c.queue) == len(uids):
            await asyncio.sleep(0)
        assert len(api.c.queue) > 0


def test_one_read_proves_the_absence_of_an_owner_for_all_its_dependents(api):
    for n in range(4):
        api.add(f'dependent-{n}', owners=[GONE | {'uid': f'uid-gone-{n % 2}'}])

    @api.play
    async def _():
        api.add('late', owners=[GONE | {'uid': 'uid-gone-0'}])
        await api.settle()
        assert (api.objects, len(api.sent('get'))) == ({}, 2)


@pytest.mark.parametrize(
    ('owner', 'others'),
    [(GONE | {'uid': 'x' * 5000}, 0), (GONE | {'name': 'x' * 5000}, 0), (GONE, ABSENT_MAX)],
    ids=['long uid', 'long name', 'many owners'],
)
def test_the_memory_of_absent_owners_is_bounded(api, owner, others):
    api.add('first', owners=[owner, *(GONE | {'uid': f'other-{n}'} for n in range(others))])

    @api.play
    async def _():
        api.requests.clear()
        api.add('second', owners=[owner])
        await api.settle()
        assert (api.objects, len(api.sent('get'))) == ({}, 1)


# --- the policies


@pytest.mark.parametrize(
    ('finalizer', 'left'),
    [
        (HOLD, {'middle': ['gone'], 'leaf': ['middle']}),
        ('orphan', {'leaf': []}),
        ('foregroundDeletion', {'middle': ['gone'], 'leaf': ['middle']}),
    ],
)
def test_a_finalizer_that_was_set_in_advance_chooses_the_policy_of_a_collected_object(api, finalizer, left):
    api.add('leaf', finalizers=[HOLD], owners=[blocking(api.add('middle', finalizers=[finalizer]))])

    @api.play
    async def _():
        assert (api.sent('patch'), api.sent('delete')) == ([], []), 'before a deletion, a finalizer means nothing'
        api.edit('middle', ownerReferences=[GONE])
        await api.settle()
        assert {name: api.owners(name) for name in api.objects} == left
        assert ('deletionTimestamp' in api.meta('leaf')) == (finalizer == 'foregroundDeletion')


@pytest.mark.parametrize('policy', ['Foreground', 'Orphan'])
@pytest.mark.parametrize('resource', [SECRETS, NODES])
def test_the_collector_removes_only_its_own_finalizer(api, resource, policy):
    api.add('owner', resource, finalizers=[HOLD])
    api.remove('owner', policy)

    @api.play
    async def _():
        assert api.meta('owner')['finalizers'] == [HOLD]


@pytest.mark.parametrize('policy', ['Foreground', 'Orphan'])
def test_a_deletion_ends_although_the_objects_own_owner_cannot_be_read(api, policy):
    api.add('middle', owners=[GONE])
    api.remove('middle', policy)
    api.faults['get', 'secrets'] = 500

    @api.play
    async def _():
        assert api.objects == {}


UNBLOCKINGS = {
    'it goes': lambda api: api.edit('leaf', finalizers=None),
    'it loses its owner': lambda api: api.edit('leaf', ownerReferences=None),
    'it stops blocking': lambda api: api.edit('leaf', ownerReferences=[reference(api.objects['middle'])]),
}


@pytest.mark.parametrize('unblocking', UNBLOCKINGS)
def test_a_deletion_in_the_foreground_waits_for_the_dependents_of_its_dependents(api, unblocking):
    middle = api.add('middle', owners=[blocking(api.add('top'))])
    api.add('leaf', finalizers=[HOLD], owners=[blocking(middle)])

    @api.play
    async def _():
        api.remove('top', 'Foreground')
        await api.settle()
        assert [name for name in api.objects if 'deletionTimestamp' in api.meta(name)] == ['top', 'middle', 'leaf']
        assert api.sent('patch') == []
        UNBLOCKINGS[unblocking](api)
        await api.settle()
        assert api.objects.keys() <= {'leaf'}


def test_a_dependent_of_an_unseen_owner_that_waits_in_the_foreground_is_collected(api):
    @api.play
    async def _():
        with api.gap(SECRETS):
            owner = api.add('owner', SECRETS)
            api.remove('owner', 'Foreground')
            api.add('dependent', owners=[blocking(owner)])
            await api.settle()
            assert api.objects.keys() == {'owner'}


def test_a_dependent_stays_if_only_the_cache_says_that_its_owner_waits_in_the_foreground(api):
    owner = api.add('owner', SECRETS)
    api.add('slow', finalizers=[HOLD], owners=[blocking(owner)])
    api.remove('owner', 'Foreground')

    @api.play
    async def _():
        with api.gap(SECRETS):
            api.remove('owner', 'Orphan')
            api.add('dependent', owners=[blocking(owner)])
            await api.settle()
        await api.settle()
        assert (api.objects.keys(), api.owners('dependent')) == ({'slow', 'dependent'}, [])


@pytest.mark.parametrize('is_seen', [True, False], ids=['seen', 'unseen'])
@pytest.mark.parametrize(('of_owner', 'of_dependent'), [(SECRETS, CONFIGMAPS), (NODES, CONFIGMAPS), (NODES, CRDS)])
def test_an_orphaned_dependent_stays_and_keeps_its_other_owners(api, of_owner, of_dependent, is_seen):
    owners = [reference(api.add('owner', of_owner)), reference(api.add('other', NODES))]

    @api.play
    async def _():
        with nullcontext() if is_seen else api.gap(of_dependent):
            api.add('single', of_dependent, owners=owners[:1])
            api.add('shared', of_dependent, owners=owners)
            api.remove('owner', 'Orphan')
            await api.settle()
            assert {name: api.owners(name) for name in api.objects} == {'other': [], 'single': [], 'shared': ['other']}


def test_orphaning_writes_nothing_to_a_cached_dependent_that_has_left_its_owner_or_is_gone(api):
    owner = api.add('owner', SECRETS)
    for name in ('left', 'gone'):
        api.add(name, owners=[reference(owner)])

    @api.play
    async def _():
        with api.gap(CONFIGMAPS):
            left = api.edit('left', ownerReferences=None)
            api.remove('gone')
            api.remove('owner', 'Orphan')
            await api.settle()
            assert api.objects == {'left': left}
            assert api.sent('patch').count(('configmaps', 'left')) == 1, 'only that of the cached version'


def test_an_orphaning_owner_stays_and_is_reported_while_a_kind_cannot_be_listed(api):
    api.add('owner')

    @api.play
    async def _():
        api.faults['list', 'kites'] = 503
        api.remove('owner', 'Orphan')
        await api.settle()
        assert ([*api.objects], set(api.events())) == (['owner'], {('owner', 'OrphaningBlocked')})
        api.faults.clear()
        await api.settle(3)
        assert api.objects == {}


def test_orphaning_owners_share_one_list_of_each_kind_in_their_own_namespace(api):
    namespaces = {f'owner-{n}': f'namespace-{n % 2}' for n in range(4)}
    owners = {name: api.add(name, SECRETS, namespace=namespace) for name, namespace in namespaces.items()}

    @api.play
    async def _():
        api.requests.clear()
        with api.gap(CONFIGMAPS):
            for name, namespace in namespaces.items():
                api.add(f'of-{name}', namespace=namespace, owners=[reference(owners[name])])
                api.remove(name, 'Orphan')
            await api.settle()
            assert {name: api.owners(name) for name in api.objects} == {f'of-{name}': [] for name in owners}
            lists = [(plural, f'namespace-{n}') for plural in ('configmaps', 'kites', 'secrets') for n in range(2)]
            assert (sorted(api.sent('list')), api.whole) == (lists, set())


def test_a_list_from_before_an_owners_deletion_does_not_count_for_it(api):
    api.add('early', SECRETS)
    late = api.add('late', SECRETS)
    api.remove('early', 'Orphan')

    @api.play
    async def _():
        with api.gap(CONFIGMAPS):
            api.add('dependent', owners=[reference(late)])
            api.remove('late', 'Orphan')
            await api.settle()
            assert (api.objects.keys(), api.owners('dependent')) == ({'dependent'}, [])


# --- kinds that come and go


def test_the_metadata_of_every_kind_but_events_is_watched(api):
    @api.play
    async def _():
        watched = {plural for plural, _ in api.sent('watch')}
        assert (watched, api.whole) == ({r.plural for r in api.served} - {'events'}, set())


@pytest.mark.parametrize(
    ('pace', 'changed', 'looks'), [('kubeling', CRDS, [0, 1]), ('kubeling', SECRETS, [0]), ('kubernetes', CRDS, [0])]
)
def test_a_new_definition_is_followed_at_once_unless_the_pace_is_that_of_kubernetes(api, pace, changed, looks):
    api.c = api.context(pace=pace)

    @api.play
    async def _():
        api.add('new', changed)
        await api.settle(SYNC_S - 2)
        assert api.discoveries == looks
        assert api.progress.lags(0) == [], '`caught_up` waits for no timer'
        await api.settle(3)
        assert len(api.discoveries) == len(looks) + 1


def test_the_collector_has_not_caught_up_before_it_has_looked_for_the_kind_of_a_new_definition(api):
    @api.play
    async def _():
        lags = []
        api.c.informers.get(CRDS, metadata_only=True).on_change(lambda *_: lags.extend(api.progress.lags(0)))
        api.add('new', CRDS)
        await api.settle()
        assert lags == ['gc discovery']


@pytest.mark.parametrize(('kinds', 'looks'), [(0, 5), (PACED_KINDS, 2)])
def test_a_burst_of_definitions_shares_its_looks_at_discovery_if_there_are_many_kinds(api, kinds, looks):
    api.served += [replace(KITES, plural=f'kites{n}') for n in range(kinds)]

    @api.play
    async def _():
        api.discoveries.clear()
        for n in range(5):
            api.add(f'new-{n}', CRDS)
            await api.settle(0.01)
        await api.settle()
        assert len(api.discoveries) == looks


def test_a_dependent_whose_owners_kind_is_unknown_stays_until_that_kind_is_served(api):
    api.served.remove(KITES)
    api.add('dependent', owners=[GONE | {'apiVersion': KITES.api_version, 'kind': KITES.kind}])

    @api.play
    async def _():
        assert 'dependent' in api.objects
        api.served.append(KITES)
        await api.settle(5)
        assert api.objects == {}


@pytest.mark.parametrize('is_discovered', [False, True], ids=['still in discovery', 'gone from discovery'])
@pytest.mark.parametrize('is_deleted', [False, True], ids=['owner hidden', 'owner deleted'])
def test_when_an_owners_kind_is_no_longer_served_its_dependent_goes_only_if_its_deletion_was_seen(
    api, is_deleted, is_discovered
):
    owner = api.add('owner', KITES)
    api.add('dependent', owners=[reference(owner)])

    @api.play
    async def _():
        api.faults['get', 'kites'] = 500
        if is_deleted:
            api.remove('owner')
        await api.settle()
        api.served.remove(KITES)
        api.faults.clear()
        if is_discovered:
            api.add('changed', CRDS)
        await api.settle(3)
        assert ('dependent' not in api.objects) == is_deleted


def test_several_kinds_can_go_at_once(api):
    owner = api.add('owner')
    for resource in (KITES, SECRETS):
        api.add(resource.plural, resource, finalizers=[HOLD], owners=[blocking(owner)])
    api.remove('owner', 'Foreground')

    @api.play
    async def _():
        api.served = [CONFIGMAPS, NODES, CRDS]
        await api.settle(SYNC_S)
        assert 'owner' not in api.objects


def test_a_deletion_counts_if_only_the_watch_of_a_kinds_new_version_has_shown_it(api):
    api.add('dependent', owners=[reference(api.add('owner', KITES))])

    @api.play
    async def _():
        api.served.append(replace(KITES, version='v2'))
        api.silent[KITES.api_version] = 'stale'
        await api.settle(SYNC_S)
        with api.gap(KITES):
            api.remove('owner')
            api.served.remove(KITES)
            api.silent.clear()
            await api.settle(SYNC_S)
        assert api.objects == {}


def test_the_objects_of_an_optional_kind_that_is_no_longer_served_do_not_count_as_deleted(api):
    optional = replace(KITES, optional=True)
    api.c.informers.get(optional)
    api.add('dependent', owners=[reference(api.add('owner', KITES))])

    @api.play
    async def _():
        with api.gap(KITES):
            api.served.remove(KITES)
        await api.settle(SYNC_S + 1)
        assert 'dependent' in api.objects


@pytest.mark.parametrize(
    ('trouble', 'waits', 'errors'),
    [('it is removed', False, None), ('it is silent', True, 1), ('it moves', True, None)],
)
def test_an_owner_stops_waiting_for_a_dependent_only_if_its_kind_is_really_gone(api, trouble, waits, errors):
    registry = CollectorRegistry()
    api.c.figures = Figures(registry)
    api.add('dependent', KITES, finalizers=[HOLD], owners=[blocking(api.add('owner'))])
    api.remove('owner', 'Foreground')

    @api.play
    async def _():
        if trouble == 'it is silent':
            api.silent[KITES.api_version] = 'stale'
        else:
            api.served.remove(KITES)
        if trouble == 'it moves':
            api.served.append(replace(KITES, version='v2'))
        await api.settle(SYNC_S)
        assert ('owner' in api.objects) == waits
        assert (registry.get_sample_value(f'{GC_SYNC_ERRORS.name}_total') or None) == errors
