"""How fast an autoscaler may scale, and which pod an ordered StatefulSet gives up."""

from datetime import timedelta

import pytest

from kcontrol.controllers.horizontalpodautoscaler.limits import Past, limit, stabilize
from kcontrol.controllers.statefulset.plan import plan, view_of
from kcore.features.gates import gates_of
from kcore.meta.objects import name_of

RATES = [{'type': 'Pods', 'value': 4, 'periodSeconds': 60}, {'type': 'Percent', 'value': 10, 'periodSeconds': 60}]


@pytest.mark.parametrize(
    ('change', 'select', 'desired', 'allowed', 'reason'),
    [
        (None, 'Max', 99, 88, 'ScaleUpLimit'),
        (None, 'Max', 88, 88, 'DesiredWithinRange'),
        (None, 'Min', 99, 84, 'ScaleUpLimit'),
        (None, 'Disabled', 99, 80, 'ScaleUpLimit'),
        (None, 'Max', 1, 72, 'ScaleDownLimit'),
        (None, 'Max', 72, 72, 'DesiredWithinRange'),
        (None, 'Min', 1, 76, 'ScaleDownLimit'),
        (None, 'Disabled', 1, 80, 'ScaleDownLimit'),
        # A rate counts from the size at the start of its period. The change is (size before, seconds ago).
        ((77, 59), 'Min', 99, 81, 'ScaleUpLimit'),
        ((77, 60), 'Min', 99, 84, 'ScaleUpLimit'),
        ((70, 30), 'Min', 99, 80, 'ScaleUpLimit'),
        ((83, 30), 'Min', 99, 87, 'ScaleUpLimit'),
        ((83, 30), 'Min', 1, 79, 'ScaleDownLimit'),
        ((77, 30), 'Min', 1, 73, 'ScaleDownLimit'),
    ],
)
def test_an_autoscaler_with_80_replicas_keeps_to_its_policies(now, *, change, select, desired, allowed, reason):
    behavior = {side: {'policies': RATES, 'selectPolicy': select} for side in ('scaleUp', 'scaleDown')}
    past = Past()
    if change:
        past.scaled(change[0], 80, now - timedelta(seconds=change[1]), behavior)
    count, verdict = limit(past, {'maxReplicas': 100, 'behavior': behavior}, 80, desired, now)
    assert (count, verdict[1]) == (allowed, reason)


def test_a_scale_up_counts_for_the_whole_period_of_the_policy_for_scaling_up(now):
    behavior = {'scaleUp': {'policies': RATES[:1]}}  # that for scaling down looks back only 15 s
    past = Past()
    past.scaled(1, 3, now - timedelta(seconds=50), behavior)
    past.scaled(3, 4, now - timedelta(seconds=10), behavior)
    assert limit(past, {'maxReplicas': 100, 'behavior': behavior}, 4, 50, now)[0] == 5


@pytest.mark.parametrize(
    ('behavior', 'current', 'desired', 'allowed', 'reason'),
    [
        (None, 1, 9, 4, 'ScaleUpLimit'),
        (None, 3, 9, 6, 'ScaleUpLimit'),
        ({}, 3, 9, 7, 'ScaleUpLimit'),
        (None, 5, 11, 10, 'TooManyReplicas'),
        (None, 5, 1, 2, 'TooFewReplicas'),
    ],
)
def test_without_policies_an_autoscaler_at_most_doubles_and_stays_within_its_bounds(
    now, *, behavior, current, desired, allowed, reason
):
    count, verdict = limit(Past(), {'minReplicas': 2, 'maxReplicas': 10, 'behavior': behavior}, current, desired, now)
    assert (count, verdict[1]) == (allowed, reason)


@pytest.mark.parametrize(
    ('up_s', 'earlier', 'age_s', 'desired', 'stable', 'reason'),
    [
        (0, 4, 299, 1, 4, 'ScaleDownStabilized'),
        (0, 4, 300, 1, 1, 'ReadyForNewScale'),
        (0, 9, 10, 1, 5, 'ScaleDownStabilized'),
        (0, 6, 10, 9, 9, 'ReadyForNewScale'),
        (60, 6, 59, 9, 6, 'ScaleUpStabilized'),
        (60, 6, 60, 9, 9, 'ReadyForNewScale'),
    ],
)
def test_an_autoscaler_with_5_replicas_follows_the_most_cautious_recommendation_of_its_window(
    now, *, up_s, earlier, age_s, desired, stable, reason
):
    past = Past([(now - timedelta(seconds=age_s), earlier)])
    count, verdict = stabilize(past, {'scaleUp': {'stabilizationWindowSeconds': up_s}}, 5, desired, now)
    assert (count, verdict[1]) == (stable, reason)


@pytest.mark.parametrize(
    ('states', 'policy', 'before_1_34', 'since_1_34'),
    [
        ('up up', 'OrderedReady', [1], [1]),
        ('up down', 'OrderedReady', [1], [1]),
        ('down up', 'OrderedReady', [1], [1]),
        ('down down', 'OrderedReady', [], []),
        ('down new', 'OrderedReady', [], []),
        ('new down', 'OrderedReady', [1], []),
        ('new new', 'OrderedReady', [], []),
        ('up new', 'OrderedReady', [], [1]),
        ('up leaving', 'OrderedReady', [], []),
        ('down down', 'Parallel', [1, 0], [1, 0]),
        ('down leaving', 'Parallel', [0], [0]),
    ],
)
def test_an_ordered_set_gives_up_its_highest_pod_if_that_is_available_or_the_first_that_is_unwell(
    now, ago, *, states, policy, before_1_34, since_1_34
):
    """A `new` pod is ready, but not yet for `minReadySeconds`."""

    def pod(ordinal, state):
        ready = {
            'type': 'Ready',
            'status': str(state != 'down'),
            'lastTransitionTime': ago(1 if state == 'new' else 99),
        }
        metadata = {'name': f's-{ordinal}'} | ({'deletionTimestamp': ago(0)} if state == 'leaving' else {})
        return {'metadata': metadata, 'status': {'phase': 'Running', 'conditions': [ready]}}

    owner = {'metadata': {'name': 's'}, 'spec': {'replicas': 0, 'minReadySeconds': 10, 'podManagementPolicy': policy}}
    pods = [pod(*pair) for pair in enumerate(states.split())]
    for release, ordinals in (('1.33', before_1_34), ('1.34', since_1_34)):
        deleted = plan(view_of(owner, 'r', 'r', pods, now, gates=gates_of(release))).delete
        assert [*map(name_of, deleted)] == [f's-{ordinal}' for ordinal in ordinals], release
