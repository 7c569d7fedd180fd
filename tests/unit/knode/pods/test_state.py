"""When a pod's checkpoint has to be written again, and how long its containers get to end."""

from dataclasses import replace

import pytest

from knode.pods.model import PodFailure

EVICTED = PodFailure('Evicted', '')


@pytest.mark.parametrize(
    ('change', 'has_sandbox', 'is_saved'),
    [
        ({'spec': {'containers': []}}, True, True),
        ({'status': {'conditions': [{'type': 'Ready', 'status': 'True'}]}}, True, True),
        ({'status': {'phase': 'Running'}}, True, False),
        ({'spec': {'containers': []}}, False, False),
    ],
)
def test_a_new_spec_or_readiness_is_saved_once_the_pod_has_a_sandbox(make_state, change, has_sandbox, is_saved):
    state = make_state()
    if not has_sandbox:
        state.checkpoint = replace(state.checkpoint, handle=None)
    newer = state.pod | change
    state.take(newer)
    assert (state.pod, state.unsaved) == (newer, is_saved)


def test_the_first_failure_of_a_pod_stays_and_is_saved(make_state):
    state = make_state()
    state.end(EVICTED)
    state.end(PodFailure('DeadlineExceeded', ''))
    assert (state.checkpoint.failure, state.unsaved, state.ending) == (EVICTED, True, True)


@pytest.mark.parametrize(
    ('deletion', 'removed', 'failure', 'grace_s'),
    [
        (None, False, None, None),
        (None, False, EVICTED, None),
        ({}, False, None, 20),
        ({'deletionGracePeriodSeconds': 5}, False, None, 5),
        ({'deletionGracePeriodSeconds': 0}, False, None, 1),
        ({'deletionGracePeriodSeconds': 5}, True, None, 1),
        (None, True, None, 1),
        (None, True, EVICTED, 0),
    ],
)
def test_a_deleted_pod_gets_its_grace_period_and_one_that_has_left_the_api_a_second(
    make_pod, make_state, *, deletion, removed, failure, grace_s
):
    pod = make_pod(terminationGracePeriodSeconds=20)
    if deletion is not None:
        pod['metadata'] |= {'deletionTimestamp': '2026-01-01T00:00:00Z', **deletion}
    state = make_state(pod)
    state.removed = removed
    state.checkpoint = replace(state.checkpoint, failure=failure)
    assert state.grace_s == grace_s
