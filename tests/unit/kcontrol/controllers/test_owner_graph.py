"""Which objects the garbage collector examines after a change, and when it breaks a cycle."""

import pytest

from kcontrol.controllers.gc import graph as g
from kcore.meta.gvk import CONFIGMAPS


def node(uid, *owners, waits=False, unblocked=()):
    """An object that blocks all its owners but `unblocked`. If it `waits`, it is being deleted in the foreground."""
    refs = tuple({'uid': owner, 'blockOwnerDeletion': owner not in unblocked} for owner in owners)
    return g.Node(CONFIGMAPS, 'default', uid, uid, '1', refs, frozenset([g.FOREGROUND] if waits else []), waits)


def graph_of(*nodes):
    graph = g.Graph()
    for one in nodes:
        graph.put(one)
    return graph


@pytest.mark.parametrize(
    ('before', 'after', 'examined'),
    [
        pytest.param([], node('x'), set(), id='it is new'),
        pytest.param([], node('x', 'a'), {'x'}, id='it is new and has an owner'),
        pytest.param([], node('x', waits=True), {'x', 'child'}, id='it is new and waits'),
        pytest.param([node('x', 'a')], node('x', 'a'), set(), id='its content changes'),
        pytest.param([node('x', 'a')], node('x', 'b'), {'x', 'a'}, id='its owner changes'),
        pytest.param([node('x', 'a')], node('x', 'a', waits=True), {'x', 'child'}, id='it begins to wait'),
        pytest.param([node('x', 'a', waits=True)], node('x', 'a', waits=True), {'x'}, id='it goes on waiting'),
    ],
)
def test_a_change_concerns_only_the_objects_whose_fate_it_can_alter(before, after, examined):
    assert graph_of(node('child', 'x'), *before).put(after) == examined


def test_a_deletion_concerns_the_dependents_and_the_owners_that_wait_even_if_two_watches_report_it():
    graph = graph_of(
        node('waiting', waits=True), node('solid'), node('x', 'waiting', 'solid', 'unseen'), node('y', 'x')
    )
    assert graph.remove('x') == {'waiting', 'y'}
    assert graph.remove('x') == {'y'}


def test_a_dependent_blocks_only_the_owners_whose_references_say_so():
    graph = graph_of(node('x', 'a', 'b', unblocked=['b']))
    assert (graph.is_blocked('a'), graph.is_blocked('b')) == (True, False)


def test_an_object_may_name_one_owner_twice():
    graph = graph_of(node('owner', waits=True), node('x', 'owner', 'owner'))
    assert graph.remove('x') == {'owner'}
    assert not graph.is_blocked('owner')


def test_an_owners_deletion_is_remembered_only_while_it_has_dependents():
    graph = graph_of(node('x', 'owner'), node('y', 'owner'))
    graph.note_deletion('owner')
    graph.note_deletion('childless')
    graph.remove('x')
    assert graph.deleted == {'owner'}
    graph.remove('y')
    assert graph.deleted == set()


@pytest.mark.parametrize(
    ('owner', 'is_cycle'),
    [
        pytest.param(node('owner', 'x', waits=True), True, id='each waits for the other'),
        pytest.param(node('owner', waits=True), False, id='a chain'),
        pytest.param(node('owner', 'x'), False, id='the owner does not wait'),
        pytest.param(node('owner', 'x', waits=True, unblocked=['x']), False, id='the owner does not block'),
        pytest.param(node('owner', 'owner', waits=True), False, id='a cycle further up'),
        pytest.param(node('stranger'), False, id='the owner is unseen'),
    ],
)
def test_an_object_that_waits_stops_blocking_its_owners_only_if_it_is_part_of_a_cycle(owner, is_cycle):
    x = node('x', 'owner', waits=True)
    unblocking = g.SetOwners(node('x', 'owner', unblocked=['owner']).owners)
    assert g.decide(graph_of(owner, x, node('child', 'x')), x, {}) == ([unblocking] if is_cycle else [])


@pytest.mark.parametrize(
    ('x', 'child'),
    [
        (node('x', 'owner'), node('child', 'x')),
        (node('x', 'owner', unblocked=['owner']), node('child', 'x', waits=True)),
    ],
    ids=['no dependent waits', 'it blocks no owner'],
)
def test_a_deletion_in_the_foreground_is_handed_down_without_a_patch_where_no_cycle_can_arise(x, child):
    assert g.decide(graph_of(x, child), x, {'owner': 'waiting'}) == [g.Delete('Foreground')]


@pytest.mark.parametrize(
    ('states', 'policy'),
    [(('absent', 'absent'), 'Background'), (('absent', 'waiting'), 'Foreground')],
)
def test_an_object_with_dependents_goes_in_the_foreground_only_if_an_owner_waits_for_it(states, policy):
    x = node('x', 'a', 'b')
    assert g.decide(graph_of(x, node('child', 'x')), x, dict(zip('ab', states, strict=True))) == [g.Delete(policy)]
