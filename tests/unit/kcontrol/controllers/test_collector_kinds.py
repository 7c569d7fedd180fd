"""The garbage collector while kinds come and go."""

from dataclasses import replace

import pytest
from prometheus_client import CollectorRegistry

from kcontrol.controllers.gc.reconcile import PACED_KINDS, SYNC_S
from kcontrol.figures import GC_SYNC_ERRORS, Figures
from kcore.meta.gvk import CONFIGMAPS, CRDS, NODES, SECRETS
from tests.support.kcontrol.collector import GONE, HOLD, KITES, api, blocking
from tests.support.kcontrol.memory_api import reference

__all__ = ['api']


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
