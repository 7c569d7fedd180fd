"""Which objects the garbage collector deletes.

The rules are those of "Garbage Collection" and "Owners and Dependents" in Kubernetes' documentation, and of
docs/develop/irreversible-steps.md.
"""

import asyncio
from contextlib import nullcontext

import pytest

from kclient.queue import OVERALL_BURST
from kcontrol.controllers.gc.reconcile import ABSENT_MAX, SYNC_S
from kcore.meta.gvk import CONFIGMAPS, NODES, SECRETS
from tests.support.kcontrol.collector import GONE, api, blocking
from tests.support.kcontrol.memory_api import reference

__all__ = ['api']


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


@pytest.mark.parametrize(
    ('resource', 'mistake', 'stays'),
    [
        (CONFIGMAPS, {}, True),
        (CONFIGMAPS, {'name': 'misspelt'}, False),
        (CONFIGMAPS, {'kind': 'Secret'}, False),
        (CONFIGMAPS, {'kind': 'Unserved'}, True),
        (NODES, {'name': 'misspelt'}, False),
        (NODES, {'kind': 'Secret'}, True),
    ],
)
def test_the_uid_of_a_cached_owner_keeps_a_dependent_unless_the_wrong_name_can_be_looked_up(
    api, resource, mistake, stays
):
    owner = api.add('owner', NODES)

    @api.play
    async def _():
        api.add('dependent', resource, owners=[reference(owner, **mistake)])
        await api.settle()
        assert ('dependent' in api.objects) == stays


@pytest.mark.parametrize('names', [('owner', 'misspelt'), ('misspelt', 'owner')])
def test_a_right_reference_keeps_a_dependent_beside_a_misnamed_one_with_its_uid(api, names):
    owner = api.add('owner', NODES)

    @api.play
    async def _():
        api.add('dependent', owners=[reference(owner, name=name) for name in names])
        await api.settle()
        assert api.owners('dependent') == [*names]


@pytest.mark.parametrize(
    'release',
    [{'is_exact': True}, {'owners_corrected': False}, 403, 503],
    ids=['an earlier server', 'unfinished', 'forbidden', 'unavailable'],
)
def test_a_misnamed_reference_keeps_its_dependent_until_the_server_says_that_all_were_corrected(api, release):
    api.release = release
    owner = api.add('owner', NODES)

    @api.play
    async def _():
        api.add('dependent', owners=[reference(owner, name='misspelt')])
        await api.settle(2 * SYNC_S)
        assert api.objects.keys() == {'owner', 'dependent'}
        api.release = {'owners_corrected': True}
        await api.settle(4 * SYNC_S)
        assert api.objects.keys() == {'owner'}


def test_upstreams_api_server_has_no_references_to_correct(api):
    api.release = 404
    owner = api.add('owner', NODES)

    @api.play
    async def _():
        api.add('dependent', owners=[reference(owner, name='misspelt')])
        await api.settle()
        assert api.objects.keys() == {'owner'}


def test_a_dependent_stays_if_the_cache_has_missed_the_correction_of_its_reference(api):
    api.release = {'owners_corrected': False}
    owner = api.add('owner', NODES)

    @api.play
    async def _():
        api.add('dependent', owners=[reference(owner, name='misspelt')])
        await api.settle()
        with api.gap(CONFIGMAPS):
            api.edit('dependent', ownerReferences=[reference(owner)])
            api.release = {'owners_corrected': True}
            await api.settle(SYNC_S + 1)
            assert ('configmaps', 'dependent') in api.sent('delete')
        await api.settle(2 * SYNC_S)
        assert api.owners('dependent') == ['owner']
