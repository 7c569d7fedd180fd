"""The lines that the terminals print about a cluster."""

import pytest

from kubeling.cluster.reports.health import Finding, Health, Member, Part, State
from kubeling.cluster.reports.narration import ClusterStory, HealthStory

PARTS = {
    f'{role}-{n}': Part(f'{role}-{n}', role, component=f'{role}-{n}')
    for role in ('store', 'api', 'node')
    for n in (1, 2, 3)
}
WELL, SLOW, UNREADY, SILENT, LOST = map(Finding, State)


def member(n, *, term=1, leads=False, state=State.WELL, voters=(1, 2, 3), troubles=()):
    return Finding(state, member=Member(n, voters, term, leads, troubles))


@pytest.fixture
def lines():
    return []


@pytest.fixture
def see(lines):
    """A function that gives findings about a part to the story of a cluster that has not started."""
    story = HealthStory(lines.append)
    story.expect(list(PARTS.values()))

    def see(name, *findings):
        for finding in findings:
            story.found(PARTS[name], finding)

    return see


@pytest.fixture
def started(see, lines):
    for n in (1, 2, 3):
        see(f'store-{n}', LOST, member(n, leads=n == 1))
        see(f'api-{n}', LOST, WELL)
        see(f'node-{n}', LOST, WELL, WELL)
    assert lines == ['store-1 leads the store']
    lines.clear()


def pod(uid, node, *conditions, kind='ReplicaSet', namespace='default'):
    owner = {'kind': kind, 'name': 'web-5d4f', 'uid': 'owner', 'controller': True}
    meta = {'uid': uid, 'namespace': namespace, 'labels': {'pod-template-hash': '5d4f'}, 'ownerReferences': [owner]}
    status = {'conditions': [{'type': condition, 'status': 'True'} for condition in conditions]}
    return {'metadata': meta, 'spec': {'nodeName': node}, 'status': status}


def evict(story, uid, node, **more):
    story.pod_changed(pod(uid, node, 'Ready', **more), pod(uid, node, 'DisruptionTarget', **more))


def start(story, uid, node, **more):
    story.pod_changed(None, pod(uid, node, **more))
    story.pod_changed(pod(uid, node, **more), pod(uid, node, 'Ready', **more))


def test_a_lost_leader_its_successor_and_its_return_give_a_line_each(started, see, lines):
    see('store-1', LOST, LOST)
    see('store-2', member(2, term=2, leads=True))
    see('store-1', member(1, leads=True))  # it has not heard of the election yet
    assert lines == [
        'store-1 is lost; the store has 2 of 3 members',
        'store-2 leads the store',
        'store-1 is back; the store has 3 of 3 members',
    ]


def test_the_loss_of_the_majority_is_reported_in_place_of_the_parts_that_wait_for_it(started, see, lines):
    see('store-2', LOST)
    see('store-3', SILENT)
    see('store-1', member(1, state=State.UNREADY))
    see('api-1', UNREADY)
    see('store-3', member(3))
    see('store-1', member(1, term=2, leads=True))
    see('api-1', WELL)
    assert lines[2:] == [
        'the majority is lost: the cluster serves nothing until another member is back',
        'store-3 is back; the store has 2 of 3 members',
        'the majority is back, and the cluster serves again',
        'store-1 leads the store',
    ]


def test_a_member_that_starts_for_the_first_time_brings_the_majority_back(see, lines):
    see('store-1', member(1))
    see('store-2', member(2), LOST)
    see('store-3', member(3))
    assert lines[2:] == ['the majority is back, and the cluster serves again']


def test_a_frozen_part_and_one_that_is_cut_off_are_told_with_their_effects_and_their_ends(started, see, lines):
    see('api-1', SILENT, SILENT)
    see('api-2', UNREADY, WELL)
    see('store-3', member(3, state=State.UNREADY))
    see('node-2', SILENT, WELL)
    assert lines == [
        'api-1 does not answer; clients can use 2 of 3 API servers',
        'api-2 is cut off from the store; clients can use 1 of 3 API servers',
        'api-2 is back; clients can use 2 of 3 API servers',
        'store-3 reaches no leader; it serves nothing until it finds one',
        'node-2 does not answer; no pod starts or stops on its node',
        'node-2 is back',
    ]


def test_only_a_part_that_stays_slow_is_reported(started, see, lines):
    see('api-1', SLOW, WELL, SLOW, WELL)
    see('api-2', SLOW, SLOW, SLOW, WELL)
    assert lines == ['api-2 answers slowly; what depends on it takes longer', 'api-2 answers quickly again']


def test_a_warning_of_a_store_member_is_told_once(started, see, lines):
    troubled = member(2, troubles=('its disk is slow',))
    see('store-2', troubled, troubled, member(2), member(2))
    assert lines == ['store-2 warns: its disk is slow', 'store-2 has no more warnings']


def test_a_machine_speaks_only_of_what_it_reaches_and_counts_no_learner():
    own, other = Part('km1/store-1', 'store', component='store-1'), Part('km2/store-1', 'store')
    as_voter = Health({own: member(1, voters=(1,)), other: SILENT})
    assert as_voter.warnings() == ['km2/store-1 does not answer; this machine reaches 1 of 1 voting members']
    as_learner = Health({own: member(1, voters=(2,), state=State.UNREADY), other: SILENT})
    assert as_learner.warnings()[1:] == [
        'the majority is lost, or this machine is cut off from it; no pod starts, and none is stopped'
    ]


def test_a_new_leader_of_the_controllers_is_reported_and_a_renewal_is_not(lines):
    story = ClusterStory(lines.append)
    for holder in ('manager-1_a', 'manager-1_a', '', 'manager-3_b'):
        story.lease_changed(None, {'spec': {'holderIdentity': holder}})
    assert lines == ['manager-1 leads the controllers', 'manager-3 leads the controllers']


def test_the_replacements_of_evicted_pods_are_reported_together(lines):
    story = ClusterStory(lines.append)
    evict(story, 'a', 'node-1', namespace='shop')
    evict(story, 'b', 'node-1', namespace='shop')
    start(story, 'c', 'node-3', namespace='shop')
    start(story, 'd', 'node-2', namespace='shop')
    story.report_moves()
    story.report_moves()
    assert lines == ['2 pods of shop/web moved from node-1 to node-2 and node-3']


def test_a_pod_that_is_added_or_ready_again_or_bound_to_its_node_has_not_moved(lines):
    story = ClusterStory(lines.append)
    start(story, 'added', 'node-2')
    evict(story, 'a', 'node-1')
    story.pod_changed(pod('added', 'node-2'), pod('added', 'node-2', 'Ready'))
    start(story, 'daemon', 'node-3', kind='DaemonSet')
    story.report_moves()
    assert lines == []


def test_a_replacement_that_is_evicted_before_it_is_ready_is_no_further_move(lines):
    story = ClusterStory(lines.append)
    evict(story, 'a', 'node-1')
    story.pod_changed(None, pod('b', 'node-2'))
    story.pod_changed(pod('b', 'node-2'), pod('b', 'node-2', 'DisruptionTarget'))
    start(story, 'c', 'node-3')
    start(story, 'added', 'node-3')
    story.report_moves()
    assert lines == ['1 pod of web moved from node-1 to node-3']


def test_a_node_gives_a_line_only_when_its_readiness_changes(lines):
    story = ClusterStory(lines.append)
    old = None
    for status in ('True', 'True', 'False', 'Unknown', 'True'):
        new = {'metadata': {'name': 'node-1'}, 'status': {'conditions': [{'type': 'Ready', 'status': status}]}}
        story.node_changed(old, new)
        old = new
    assert lines == ['node-1 is not Ready', 'node-1 is Ready']
