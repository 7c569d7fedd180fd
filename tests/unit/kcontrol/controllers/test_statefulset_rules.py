"""Kubernetes' rules for the order in which a StatefulSet creates, deletes and updates pods, and for its status.

Source: pkg/controller/statefulset/stateful_set_control.go, stateful_set_utils.go.

A row has one text for each ordinal from 0 on: the revision and the state of its pod, or nothing.
"""

import pytest

from kcontrol.controllers.statefulset.plan import (
    CREATE_MAX,
    live_revisions,
    plan,
    plan_status,
    reached,
    recheck_s,
    view_of,
)
from kcontrol.revisions import HASH_LABEL
from kcore.features.gates import gates_of
from kcore.meta.objects import name_of
from tests.support.kcontrol.fixtures import NOW
from tests.support.kcontrol.pod_states import MIN_READY_S, before, pod_in
from tests.support.rules import rules

OLD = 'old ready'
NEW = 'new ready'
PARALLEL = {'podManagementPolicy': 'Parallel'}
ON_DELETE = {'updateStrategy': {'type': 'OnDelete'}}


def rolling(**fields):
    return {'updateStrategy': {'type': 'RollingUpdate', 'rollingUpdate': fields}}


def stateful_set(replicas, *, status=None, meta=None, **spec):
    metadata = {'name': 'web', 'generation': 7, **(meta or {})}
    spec = {'replicas': replicas, 'minReadySeconds': MIN_READY_S, **rolling(), **spec}
    return {'metadata': metadata, 'spec': spec, 'status': status or {}}


def view(made, row, release=''):
    pods = [pod_in('ready', 'another-0')]
    for ordinal, text in enumerate(row):
        if text:
            revision, state = text.split(maxsplit=1)
            pods.append(pod_in(state, f'web-{ordinal}'))
            pods[-1]['metadata']['labels'] = {HASH_LABEL: revision}
    return view_of(made, 'old', 'new', pods[::-1], NOW, gates=gates_of(release))


def steps(made, row, release=''):
    """The steps of a pass: `+0` creates a new pod, `+0old` one of the current revision, and `-0` deletes one."""
    decided = plan(view(made, row, release))
    creations = [f'+{each.ordinal}{"old" if each.current else ""}' for each in decided.create]
    return ' '.join(creations + [name_of(pod).removeprefix('web') for pod in decided.delete])


@rules('replicas row ordered parallel', {
    'missing pods are created': (3, ['', NEW], '+0', '+0 +2'),
    'an available pod lets the next come': (2, [NEW], '+1', '+1'),
    'an unready one holds it up': (2, ['new unready'], '', '+1'),
    'so does one within minReadySeconds': (2, ['new fresh'], '', '+1'),
    'so does a terminating one': (2, ['new ready terminating'], '', '+1'),
    'ended pods are deleted, to be made again': (3, ['new failed', 'new succeeded'], '-0', '+2 -0 -1'),
    'they are deleted once': (1, ['new failed terminating'], '', ''),
    'scaling down begins with the highest': (1, [NEW, NEW, NEW], '-2', '-2 -1'),
    'it waits for a missing pod': (1, ['', NEW], '+0', '+0 -1'),
    'it waits for an unavailable pod that stays': (1, ['new fresh', NEW], '', '-1'),
    'it waits until the highest is gone': (1, [NEW, NEW, 'new ready terminating'], '', '-1'),
    'the highest goes if it is the only unavailable one': (1, [NEW, NEW, 'new unready'], '-2', '-2 -1'),
    'or if it is available': (1, [NEW, 'new unready', NEW], '-2', '-2 -1'),
    'but not if it and a lower one are unavailable': (1, [NEW, 'new unready', 'new unready'], '', '-2 -1'),
    'an ordered update waits for the scaling': (1, [OLD, 'old ready terminating'], '', '-0'),
})  # fmt: skip
def test_an_ordered_set_scales_one_pod_at_a_time_and_a_parallel_one_all_at_once(replicas, row, ordered, parallel):
    assert steps(stateful_set(replicas), row) == ordered
    assert steps(stateful_set(replicas, **PARALLEL), row) == parallel


@rules('lower release expected', {
    'within minReadySeconds': ('new fresh', '1.34', ''),
    'in 1.33, being ready is enough': ('new fresh', '1.33', '-2'),
    'in 1.33, unready': ('new unready', '1.33', ''),
    'in 1.33, terminating': ('new ready terminating', '1.33', ''),
    'in 1.33, ended': ('new failed ready', '1.33', ''),
})  # fmt: skip
def test_a_lower_pod_can_hold_up_the_deletion_of_an_unready_one(lower, release, expected):
    assert steps(stateful_set(1), [NEW, lower, 'new unready'], release) == expected


NO_PARAMETERS = {'updateStrategy': {'type': 'RollingUpdate'}}
FROM_ONE = {'ordinals': {'start': 1}}


@rules('made expected', {
    'pods below the partition get the current revision':
        (stateful_set(3, **PARALLEL, **rolling(partition=2)), '+0old +1old +2'),
    'the partition counts from the first ordinal':
        (stateful_set(2, **PARALLEL, **FROM_ONE, **rolling(partition=1)), '+1old +2'),
    'without parameters, as many get it as the status has':
        (stateful_set(2, **PARALLEL, **FROM_ONE, **NO_PARAMETERS, status={'currentReplicas': 1}), '+1old +2'),
    'with OnDelete none gets it': (stateful_set(1, **ON_DELETE, status={'currentReplicas': 1}), '+0'),
    'a set that is being deleted gets no pod': (stateful_set(1, meta={'deletionTimestamp': before(1)}), ''),
})  # fmt: skip
def test_a_missing_pod_is_made_from_the_revision_of_its_ordinal(made, expected):
    assert steps(made, []) == expected


def test_a_pass_creates_a_limited_number_of_pods():
    assert len(steps(stateful_set(900, **PARALLEL), []).split()) == CREATE_MAX


@pytest.mark.parametrize('release', ['1.36', '1.37'])
@rules('spec row expected', {
    'the highest old pod goes': ({}, [OLD, OLD, NEW], '-1'),
    'nothing is left to update': ({}, [NEW, NEW, NEW], ''),
    'the partition is the last to go': (rolling(partition=1), [OLD, OLD, NEW], '-1'),
    'pods below it stay': (rolling(partition=2), [OLD, OLD, NEW], ''),
    'OnDelete deletes none': (ON_DELETE, [OLD, OLD, OLD], ''),
    'an ordered set waits even for an unready old pod': ({}, [OLD, OLD, 'old unready'], ''),
    'a parallel set replaces that': (PARALLEL, [OLD, OLD, 'old unready'], '-2'),
    'it waits until a new pod is available': (PARALLEL, [OLD, OLD, 'new fresh'], ''),
    'it waits until an old pod is gone': (PARALLEL, [OLD, OLD, 'old ready terminating'], ''),
    'it waits for the pod that it creates': (PARALLEL, [OLD, OLD, ''], '+2'),
    'an ended pod is deleted once': (PARALLEL, [OLD, OLD, 'old failed'], '-2'),
})  # fmt: skip
def test_a_rolling_update_goes_from_the_highest_ordinal_down(spec, row, expected, release):
    assert steps(stateful_set(3, **spec), row, release) == expected


@rules('spec row before_137 since_137', {
    'several pods go at once': (rolling(maxUnavailable=2), [OLD] * 3, '-2', '-2 -1'),
    'a percentage is rounded down': (rolling(maxUnavailable='66%'), [OLD] * 3, '-2', '-2'),
    'an unavailable new pod takes one place':
        (PARALLEL | rolling(maxUnavailable=2), [OLD, OLD, 'new unready'], '', '-1'),
    'so does one below the partition': (PARALLEL | rolling(partition=1), ['old unready', OLD, OLD], '-2', ''),
    'unavailable old pods go first': (PARALLEL, ['old unready', 'old fresh', OLD], '-2', '-1 -0'),
    'available ones fill the limit':
        (PARALLEL | rolling(maxUnavailable=2), [OLD, OLD, 'old unready'], '-2', '-2 -1'),
})  # fmt: skip
def test_max_unavailable_holds_since_1_37(spec, row, before_137, since_137):
    assert steps(stateful_set(3, **spec), row, '1.36') == before_137
    assert steps(stateful_set(3, **spec), row, '1.37') == since_137


@rules('spec row ordinals', {
    'all, if those that stay are available': ({}, [NEW, NEW, 'new unready'], {0, 1, 2}),
    'those below an unavailable pod': ({}, [NEW, 'new unready', NEW], {0}),
    'those below a missing pod': ({}, [NEW, '', NEW], {0}),
    'a pending pod is the last': ({}, [NEW, 'new pending', NEW], {0, 1}),
    'all of a parallel set': (PARALLEL, ['new unready', '', NEW], {0, 2}),
})  # fmt: skip
def test_a_pass_tends_the_claims_of_the_pods_that_it_reaches(spec, row, ordinals):
    assert reached(view(stateful_set(2, **spec), row)) == ordinals


@rules('row figures', {
    'no pods': ([], (0, 0, 0, 0, 0)),
    'pods count for their revision': ([OLD, OLD, NEW, 'other ready'], (4, 4, 4, 2, 1)),
    'a pod is ready before it is available': (['old fresh', 'old unready'], (2, 1, 0, 2, 0)),
    'a terminating pod counts for no revision': (['old ready terminating', 'new ready terminating'], (2, 2, 2, 0, 0)),
    'an ended pod is not ready, whatever its condition': (['old failed ready'], (1, 0, 0, 1, 0)),
})  # fmt: skip
def test_the_status_counts_pods(row, figures):
    names = ('replicas', 'readyReplicas', 'availableReplicas', 'currentReplicas', 'updatedReplicas')
    made = stateful_set(9, status={'collisionCount': 2, **dict.fromkeys(names, 99)})
    counts = {name: count for name, count in zip(names, figures, strict=True) if count}
    rest = {'collisionCount': 2, 'currentRevision': 'old', 'updateRevision': 'new', 'observedGeneration': 7}
    assert plan_status(view(made, row)) == {'replicas': 0, 'availableReplicas': 0} | counts | rest


@rules('spec row release current', {
    'all pods are new and ready': ({}, [NEW, 'new fresh'], '1.36', ('new', 2)),
    'not with an old pod': ({}, [OLD, NEW], '', ('old', 1)),
    'not with an unready pod': ({}, [NEW, 'new unready'], '', ('old', None)),
    'not with a missing pod': ({}, [NEW], '', ('old', None)),
    'with OnDelete too': (ON_DELETE, [NEW, NEW], '1.37', ('new', 2)),
    'before 1.37 not with OnDelete': (ON_DELETE, [NEW, NEW], '1.36', ('old', None)),
})  # fmt: skip
def test_a_complete_update_makes_its_revision_the_current_one(spec, row, release, current):
    status = plan_status(view(stateful_set(2, **spec), row, release))
    assert (status['currentRevision'], status.get('currentReplicas')) == current


def test_a_set_is_looked_at_again_when_a_pod_becomes_available():
    assert recheck_s(view(stateful_set(2), [NEW, 'new fresh'])) == 6


def test_the_revisions_of_the_status_and_of_all_pods_are_kept():
    assert live_revisions(view(stateful_set(1), ['other ready'])) == {'old', 'new', 'other'}
