"""Orphaning, and deletions in the foreground.

The rules are those of "Garbage Collection" and "Owners and Dependents" in Kubernetes' documentation, and of
docs/develop/irreversible-steps.md.
"""

from contextlib import nullcontext

import pytest

from kcore.meta.gvk import CONFIGMAPS, CRDS, NODES, SECRETS
from tests.support.kcontrol.collector import GONE, HOLD, api, blocking
from tests.support.kcontrol.memory_api import reference

__all__ = ['api']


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
