"""Which pods a ReplicaSet counts, claims and deletes."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcontrol.claim import plan_claim
from kcontrol.controllers.replicaset import plan as replicas
from tests.support.kcontrol.plan_inputs import names, pod, rs

__all__ = ['pod']

COST = 'controller.kubernetes.io/pod-deletion-cost'
VICTIM_RULES = {
    'unscheduled': ({'node': ''}, {}),
    'pending': ({'phase': 'Pending'}, {'phase': 'Unknown'}),
    'unknown': ({'phase': 'Unknown'}, {'phase': 'Running'}),
    'not ready': ({'ready_for': None}, {}),
    'cheaper': ({'annotations': {COST: '-5'}}, {'annotations': {COST: '3'}}),
    'on a fuller node': ({'node': 'full'}, {'node': 'n1'}),
    'ready for less time': ({'ready_for': 10}, {'ready_for': 5000}),
    'restarted more often': ({'restarts': 3}, {'restarts': 1}),
    'younger': ({'age': 6000}, {'age': 90_000}),
}
"""Which of two pods goes first, and which stays. The first rule that tells them apart decides.

Source: the comment on ActivePodsWithRanks in pkg/controller/controller_utils.go.
"""


@pytest.mark.parametrize('rule', VICTIM_RULES)
def test_scale_down_victims_are_chosen_in_upstreams_order(pod, now, rule):
    """All later rules speak for the other pod, and so does the uid, which breaks ties."""
    goes, stays = VICTIM_RULES[rule]
    for later in [*VICTIM_RULES][[*VICTIM_RULES].index(rule) + 1 :]:
        would_go, would_stay = VICTIM_RULES[later]
        if not would_go.keys() & VICTIM_RULES[rule][0].keys():
            goes = would_stay | goes
            stays = would_go | stays
    pods = [pod('a-stays', **stays), pod('b-goes', **goes)]
    siblings = [*pods, pod('neighbour', node='full')]
    for given_order in (pods, pods[::-1]):
        assert names(replicas.rank_victims(given_order, siblings, now)) == ['b-goes', 'a-stays']


@pytest.mark.parametrize('ended', [{'phase': 'Succeeded'}, {'phase': 'Failed'}, {'deleting': True}])
def test_a_pod_that_has_ended_or_is_being_deleted_does_not_make_its_node_fuller(pod, now, ended):
    pods = [pod('older', node='n1', age=90_000), pod('younger', node='n2')]
    siblings = [*pods, pod('neighbour', node='n1', **ended)]
    assert names(replicas.rank_victims(pods, siblings, now)) == ['younger', 'older']


@given(st.permutations(range(6)))
def test_the_order_of_scale_down_victims_does_not_depend_on_the_order_of_the_input(order):
    from datetime import UTC, datetime

    def made(i: int) -> dict:
        stamp = f'2026-01-01T00:00:{10 * (i // 2):02}Z'
        return {
            'metadata': {'name': str(i), 'uid': str(i), 'creationTimestamp': stamp},
            'spec': {'nodeName': f'n{i % 2}'},
            'status': {
                'phase': 'Running',
                'conditions': [{'type': 'Ready', 'status': 'True', 'lastTransitionTime': stamp}],
            },
        }

    at = datetime(2026, 1, 1, 0, 1, tzinfo=UTC)
    everything = [made(i) for i in range(6)]
    expected = names(replicas.rank_victims(everything, everything, at))
    assert names(replicas.rank_victims([everything[i] for i in order], everything, at)) == expected


def test_only_active_pods_count_as_replicas(pod, now):
    pods = [pod('a'), pod('b', deleting=True), pod('c', phase='Succeeded'), pod('d', phase='Failed')]
    assert replicas.plan_replicas(rs(3), pods, pods, now).create == 2
    assert names(replicas.plan_replicas(rs(0), pods, pods, now).delete) == ['a']
    assert replicas.plan_replicas(rs(2000), [], [], now).create == replicas.BURST_MAX
    gone = rs(3)
    gone['metadata']['deletionTimestamp'] = 'x'
    assert replicas.plan_replicas(gone, pods, pods, now) == replicas.Plan(0, (), None)


def test_a_pod_becomes_available_after_min_ready_seconds(pod, now, golden):
    pods = [pod('new', ready_for=4), pod('newer', ready_for=1), pod('old', ready_for=60), pod('not', ready_for=None)]
    owner = rs(4, minReadySeconds=10)
    assert replicas.plan_replicas(owner, pods, pods, now).recheck_s == 6
    golden('replicaset-status', replicas.plan_status(owner, pods, ('FailedCreate', 'quota exceeded'), now))


def test_a_replica_failure_condition_keeps_its_time_and_is_removed_when_over(pod, now, ago):
    held = {'type': 'ReplicaFailure', 'status': 'True', 'reason': 'FailedCreate', 'lastTransitionTime': ago(500)}
    owner = {**rs(1), 'status': {'conditions': [held, {'type': 'Foreign', 'status': 'True'}], 'foreign': 1}}
    again = replicas.plan_status(owner, [], ('FailedCreate', 'still'), now)
    assert again['conditions'][-1]['lastTransitionTime'] == ago(500)
    over = replicas.plan_status(owner, [], None, now)
    assert [c['type'] for c in over['conditions']] == ['Foreign']
    assert over['foreign'] == 1


def test_claiming_adopts_matching_orphans_and_releases_pods_that_no_longer_match(pod):
    ref = [{'uid': 'rs', 'controller': True}]
    mine, stray, orphan, other, foreign, ending = (
        pod(n) for n in ('mine', 'stray', 'orphan', 'other', 'foreign', 'ending')
    )
    mine['metadata']['ownerReferences'] = stray['metadata']['ownerReferences'] = ref
    stray['metadata']['labels'] = {}
    other['metadata']['labels'] = {'app': 'other'}
    foreign['metadata']['ownerReferences'] = [{'uid': 'somebody', 'controller': True}]
    ending['metadata']['deletionTimestamp'] = 'x'
    claim = plan_claim(rs(1), [mine, stray, orphan, other, foreign, ending])
    assert (names(claim.keep), names(claim.adopt), names(claim.release)) == (['mine'], ['orphan'], ['stray'])
    gone = rs(1)
    gone['metadata']['deletionTimestamp'] = 'x'
    assert plan_claim(gone, [mine, stray, orphan]).adopt == ()
    assert plan_claim({**rs(1), 'spec': {'selector': {}}}, [orphan]).adopt == ()
