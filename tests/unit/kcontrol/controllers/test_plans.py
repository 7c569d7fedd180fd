"""The plans of namespaces and owners, and expectations. KUBELING_GOLDEN=write regenerates tests/golden/plans."""

import pytest

from kcontrol.controllers.gc import graph as g
from kcontrol.controllers.namespace.plan import plan_conditions, problems, stages
from kcontrol.expectations import Expectations
from kcore.meta.gvk import CONFIGMAPS, DEPLOYMENTS, NODES, PODS, REPLICASETS


def test_golden_plans_are_not_written_in_ci(golden, monkeypatch, tmp_path):
    monkeypatch.setattr('tests.support.kcontrol.fixtures.GOLDEN', tmp_path)
    monkeypatch.setenv('KUBELING_GOLDEN', 'write')
    monkeypatch.setenv('CI', 'true')
    with pytest.raises(pytest.fail.Exception, match='refused while CI is set'):
        golden('plan', ['anything'])
    assert list(tmp_path.iterdir()) == []


def test_namespace_conditions_say_what_is_left(now, golden):
    held = {'metadata': {'name': 'x', 'finalizers': ['example.com/a']}}
    wrong = problems(
        {CONFIGMAPS: [held, held], DEPLOYMENTS: [], PODS: [{'metadata': {}}]}, {'secrets': 'no'}, {'x/v1': 'down'}
    )
    conditions = plan_conditions({'status': {'conditions': [{'type': 'Foreign'}]}}, wrong, now)
    golden('namespace-conditions', conditions)
    assert plan_conditions({'status': {'conditions': conditions}}, wrong, now) == conditions
    assert stages([PODS, NODES, CONFIGMAPS]) == ([PODS], [CONFIGMAPS])


def owner_node(uid: str, *owners: str, deleting: bool = False, finalizers=(), block: bool = True) -> g.Node:
    refs = tuple({'uid': o, 'kind': 'ReplicaSet', 'name': o, 'blockOwnerDeletion': block} for o in owners)
    return g.Node(REPLICASETS, 'default', uid, uid, '1', refs, frozenset(finalizers), deleting)


def decide(node: g.Node, *others: g.Node, **owners) -> list:
    graph = g.Graph()
    for one in (node, *others):
        graph.put(one)
    return g.decide(graph, node, owners)


def test_the_garbage_collector_decides_by_the_state_of_an_objects_owners():
    assert decide(owner_node('x', 'a'), a='solid') == []
    assert decide(owner_node('x', 'a'), a='absent') == [g.Delete('Background')]
    assert decide(owner_node('x', 'a', finalizers=['orphan']), a='absent') == [g.Delete('Orphan')]
    (kept,) = decide(owner_node('x', 'a', 'b'), a='solid', b='absent')
    assert [r['uid'] for r in kept.owners] == ['a']
    assert decide(owner_node('x', 'a'), owner_node('y', 'x'), a='waiting') == [g.Delete('Foreground')]
    assert decide(owner_node('x', 'a'), a='waiting') == [g.Delete('Background')]
    assert decide(owner_node('x', 'a', deleting=True), a='absent') == []


def test_a_foreground_deletion_waits_for_blocking_dependents_only():
    waiting = owner_node('x', deleting=True, finalizers=[g.FOREGROUND])
    assert decide(waiting, owner_node('y', 'x')) == []
    assert decide(waiting, owner_node('y', 'x', block=False)) == [g.DropFinalizer(g.FOREGROUND)]
    assert decide(waiting) == [g.DropFinalizer(g.FOREGROUND)]


def test_the_garbage_collector_breaks_a_cycle_of_owners():
    dependent = owner_node('y', 'x', deleting=True, finalizers=[g.FOREGROUND])
    first, second = decide(owner_node('x', 'y'), dependent, y='waiting')
    assert all(not r['blockOwnerDeletion'] for r in first.owners)
    assert second == g.Delete('Foreground')


def test_a_change_of_the_owner_graph_returns_the_objects_to_recheck():
    graph = g.Graph()
    assert graph.put(owner_node('owner')) == set()
    assert graph.put(owner_node('child', 'owner')) == {'child'}
    assert graph.put(owner_node('owner', deleting=True, finalizers=[g.FOREGROUND])) == {'owner', 'child'}
    assert graph.remove('child') == {'owner'}
    assert graph.remove('owner') == set()
    assert graph.dependents('owner') == []


def test_an_expectation_is_met_by_the_object_or_by_a_later_revision():
    class Cache(dict):
        pass

    made = {'metadata': {'name': 'a', 'namespace': 'n', 'uid': '1', 'resourceVersion': '10'}}
    for cache, seen, expected in [({}, 9, False), ({'n/a': made}, 9, True), ({}, 10, True)]:
        expectations = Expectations()
        expectations.created('o', made, 0.0)
        assert expectations.satisfied('o', Cache(cache), seen, 1.0) is expected
    expectations = Expectations()
    expectations.deleted('o', made, 0.0)
    assert not expectations.satisfied('o', Cache({'n/a': made}), 99, 1.0)
    assert expectations.satisfied('o', Cache({'n/a': {'metadata': {**made['metadata'], 'uid': '2'}}}), 99, 1.0)
    expectations.deleted('o', made, 0.0)
    assert expectations.satisfied('o', Cache({'n/a': made}), 99, 301.0)
