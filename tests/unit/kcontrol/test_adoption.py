"""What an adoption and a release write, and what they leave alone. Source: controller_ref_manager.go."""

import pytest

from kclient.errors import Conflict, NotFound, ServerFailed
from kcontrol.adoption import adopt_and_release
from kcontrol.claim import Claim
from kcore.meta.gvk import PODS, REPLICASETS
from tests.support.kcontrol.memory_api import MemoryApi, reference

OURS = 'example.com/tracked'
THEIRS = 'example.com/backup'


@pytest.fixture
def api(env):
    return MemoryApi(env, REPLICASETS, PODS)


@pytest.fixture
def owner(api):
    return api.add('owner', REPLICASETS)


async def write(api, owner, *, keep=(), adopt=(), release=(), finalizer=''):
    return await adopt_and_release(
        api.context(), Claim(keep, adopt, release), owner, REPLICASETS, PODS, finalizer=finalizer
    )


async def test_an_owner_that_only_keeps_its_dependents_sends_no_request(api, owner):
    pod = api.add('pod', PODS)
    assert await write(api, owner, keep=(pod,)) == [pod]
    assert api.requests == []


@pytest.mark.parametrize('earlier', [(), ('other',), ('owner',), ('other', 'owner')])
async def test_an_adoption_makes_one_reference_the_controller_and_keeps_those_to_other_owners(api, owner, earlier):
    api.add('other', REPLICASETS)
    kept = api.add('kept', PODS)
    pod = api.add('pod', PODS, owners=[reference(api.objects[name]) for name in earlier])
    assert await write(api, owner, keep=(kept,), adopt=(pod,)) == [kept, api.objects['pod']]
    others = [reference(api.objects[name]) for name in earlier if name != 'owner']
    assert api.meta('pod')['ownerReferences'] == [*others, reference(owner, controller=True, blockOwnerDeletion=True)]


@pytest.mark.parametrize('others', [[], ['other']])
async def test_a_release_removes_only_the_owners_own_reference(api, owner, others):
    owners = [reference(owner, controller=True), *(reference(api.add(name, REPLICASETS)) for name in others)]
    assert await write(api, owner, release=(api.add('pod', PODS, owners=owners),)) == []
    assert api.owners('pod') == others


@pytest.mark.parametrize(
    ('step', 'finalizer', 'before', 'after'),
    [
        ('adopt', OURS, [], [OURS]),
        ('adopt', OURS, [THEIRS], [THEIRS, OURS]),
        ('adopt', OURS, [OURS], [OURS]),
        ('adopt', '', [THEIRS], [THEIRS]),
        ('release', OURS, [OURS], []),
        ('release', OURS, [OURS, THEIRS], [THEIRS]),
        ('release', '', [OURS, THEIRS], [OURS, THEIRS]),
    ],
)
async def test_the_owners_finalizer_comes_and_goes_with_it_and_other_finalizers_stay(
    api, owner, *, step, finalizer, before, after
):
    await write(api, owner, finalizer=finalizer, **{step: (api.add('pod', PODS, finalizers=before),)})
    assert api.meta('pod').get('finalizers', []) == after


@pytest.mark.parametrize(
    ('change', 'error'),
    [
        pytest.param(lambda api: api.remove('owner'), NotFound, id='gone'),
        pytest.param(lambda api: api.remove('owner', 'Orphan'), Conflict, id='going'),
        pytest.param(lambda api: api.add('owner', REPLICASETS), Conflict, id='replaced'),
        pytest.param(lambda api: api.faults.update({('get', 'replicasets'): 500}), ServerFailed, id='unreadable'),
    ],
)
async def test_an_owner_adopts_nothing_unless_the_server_confirms_that_it_lives(api, owner, change, error):
    pod = api.add('pod', PODS)
    change(api)
    with pytest.raises(error):
        await write(api, owner, adopt=(pod,))
    assert api.objects['pod'] == pod


async def test_an_orphan_that_has_changed_is_not_adopted_and_ends_the_pass(api, owner):
    pod = api.add('pod', PODS)
    relabelled = api.edit('pod', labels={'app': 'another'})
    with pytest.raises(Conflict):
        await write(api, owner, adopt=(pod,))
    assert api.objects['pod'] == relabelled


async def test_an_orphan_that_is_gone_does_not_count_and_holds_up_no_other(api, owner):
    pods = api.add('gone', PODS), api.add('pod', PODS)
    api.remove('gone')
    assert await write(api, owner, adopt=pods) == [api.objects['pod']]


async def test_a_dependent_that_has_changed_or_gone_is_not_released_and_holds_up_no_other(api, owner):
    pods = [api.add(name, PODS, owners=[reference(owner)]) for name in ('gone', 'changed', 'pod')]
    api.remove('gone')
    api.edit('changed', labels={'app': 'matches-again'})
    await write(api, owner, release=pods)
    assert (api.owners('changed'), api.owners('pod')) == (['owner'], [])
