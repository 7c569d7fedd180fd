"""Kubernetes' rules for a Job's failed pods: the back-off, the limits per index, and the policies.

Source: pkg/controller/job/backoff_utils.go, indexed_job_utils.go, pod_failure_policy.go, success_policy.go.
"""

from kcontrol.controllers.job.backoff import ended_at
from kcontrol.controllers.job.perindex import FAILURES, IGNORED
from kcontrol.controllers.job.plan import plan
from kcontrol.controllers.job.policy import action_of, success_rule
from kcore.meta.times import format_time, parse_time
from tests.support.kcontrol.fixtures import NOW
from tests.support.kcontrol.job_inputs import (
    FAIL_INDEX,
    FAIL_JOB,
    IGNORE,
    POLICY,
    exited,
    having,
    indexed,
    job,
    per_index,
    pod,
    uids,
)
from tests.support.kcontrol.pod_states import before
from tests.support.rules import rules


@rules('failures successes lost seconds', {
    'the first pod starts at once': ([], [], [], None),
    'a failure costs 10 s': ([3], [], [], 7),
    'the pause is over at its end': ([10], [], [], None),
    'each failure doubles it, and it counts from the last': ([3, 900, 50], [], [], 37),
    'it is at most ten minutes': ([3] * 8, [], [], 597),
    'a success resets it': ([3, 50], [2], [], None),
    'only failures after the last success count': ([3, 20, 50], [20, 60], [], 7),
    'pods that are gone count too': ([50], [], [3], 17),
})  # fmt: skip
def test_the_pause_before_a_replacement_grows_with_the_failures(failures, successes, lost, seconds):
    """The lists say how many seconds ago the pods ended."""
    pods = [pod(f'f{n}', 'failed', ago=ago) for n, ago in enumerate(failures)]
    pods += [pod(f's{n}', 'succeeded', ago=ago) for n, ago in enumerate(successes)]
    decided = plan(job(9, backoffLimit=99), pods, NOW, [parse_time(before(ago)) for ago in lost])
    assert (decided.create, decided.recheck_s) == (() if seconds else (None,), seconds)


def test_a_failed_pod_that_is_being_deleted_lengthens_the_pause_once():
    going = pod('a', 'failed terminating', ago=3)
    assert plan(job(), [going], NOW, [ended_at(going)]).recheck_s == 7


RUNS = {'name': 'c', 'state': {'running': {}}}
UNREADY = {'type': 'Ready', 'status': 'False', 'lastTransitionTime': before(70)}
DELETED = {'deletionTimestamp': before(-10), 'deletionGracePeriodSeconds': 30}


@rules('containers inits conditions meta ago', {
    'when its last container exited': ([exited(ago=5), exited(ago=9)], [], [UNREADY], DELETED, 5),
    'that may be a sidecar': ([exited(ago=9)], [exited(ago=5, name='sidecar')], [], {}, 5),
    'or it outlived the sidecar': ([exited(ago=5)], [exited(ago=9, name='sidecar')], [], {}, 5),
    'when it turned unready, if a container has not exited': ([exited(), RUNS], [], [UNREADY], DELETED, 70),
    'or if a sidecar has not': ([exited()], [RUNS | {'name': 'sidecar'}], [UNREADY], {}, 70),
    'the exit of an init container does not count': ([RUNS], [exited(ago=5, name='init')], [UNREADY], {}, 70),
    'the exit of the sidecars is enough': ([exited(ago=2), RUNS], [exited(ago=5, name='sidecar')], [UNREADY], {}, 5),
    'when its deletion was asked for, if it is still ready': ([RUNS], [], [UNREADY | {'status': 'True'}], DELETED, 20),
    'or if the condition has no time': ([], [], [{'type': 'Ready', 'status': 'False'}], DELETED, 20),
    'else when it was created': ([], [], [], {}, 3600),
})  # fmt: skip
def test_the_pause_counts_from_the_end_of_the_pod(*, containers, inits, conditions, meta, ago):
    made = pod('a', 'failed')
    made['metadata'] |= meta
    made['status'] |= {'containerStatuses': containers, 'initContainerStatuses': inits, 'conditions': conditions}
    assert format_time(ended_at(made)) == before(ago)


def failure(index=0, name='a', **how):
    return pod(name, 'failed', index, **how)


@rules('made pods failed', {
    'an index may fail as often as its limit': (per_index(3, limit=2), [failure(earlier=(1, 0))], ''),
    'one more failure gives it up': (per_index(3, limit=2), [failure(earlier=(2, 0))], '0'),
    'earlier ignored failures do not count': (per_index(3), [failure(earlier=(0, 5))], ''),
    'an ignored failure gives up no index': (per_index(3, limit=0, **POLICY), [failure(code=IGNORE)], ''),
    'a FailIndex rule gives it up at once': (per_index(3, limit=9, **POLICY), [failure(code=FAIL_INDEX)], '0'),
    'a count that is no number is zero': (per_index(3), [failure(earlier=('many', -1))], ''),
    'a terminating pod is a failure': (per_index(3, limit=0), [pod('a', 'ready terminating', 0)], '0'),
    'a running pod is none': (per_index(3, limit=0), [pod('a', 'ready', 0)], ''),
    'nor is a deleted one that has succeeded':
        (per_index(3, limit=0), [pod('a', 'succeeded terminating', 0), failure(1, 'b')], '1'),
    'a counted pod is not judged again': (per_index(3, limit=0), [failure(counted=True)], ''),
    'an index stays failed': (per_index(3, limit=0, status=having(failedIndexes='1')), [failure()], '0,1'),
    'only indexes below the completions fail':
        (per_index(3, limit=0, status=having(failedIndexes='4')), [failure(3), failure(None, 'b')], ''),
    'without a limit per index no index fails': (indexed(3), [failure(earlier=(9, 0))], None),
})  # fmt: skip
def test_an_index_fails_when_its_own_limit_is_used_up(made, pods, failed):
    assert plan(made, pods, NOW).status.get('failedIndexes') == failed


def counts(failures, ignored=None):
    return {FAILURES: str(failures)} | ({IGNORED: str(ignored)} if ignored else {})


@rules('made pods created released seconds', {
    'the first pod of an index has no failures': (per_index(3, 2), [], {0: counts(0), 1: counts(0)}, '', None),
    'a replacement takes over the count, and until then the failed pod is held':
        (per_index(limit=9), [failure(earlier=(2, 1))], {0: counts(3, 1)}, '', None),
    'an ignored failure has a count of its own':
        (per_index(limit=9, **POLICY), [failure(code=IGNORE, earlier=(2, 0))], {0: counts(2, 1)}, '', None),
    'of several failed pods the one with the most failures is held':
        (per_index(limit=9), [failure(0, 'b'), failure(0, 'a', earlier=(1, 1)), failure(0, 'c', earlier=(1, 0))],
         {0: counts(2, 1)}, 'b c', None),
    'it is released when its replacement exists': (per_index(), [failure(), pod('b', 'pending', 0)], {}, 'a', None),
    'or when its index has failed': (per_index(2, limit=0), [failure()], {1: counts(0)}, 'a', None),
    'or when its index has succeeded':
        (per_index(2, status=having(completedIndexes='0')), [failure()], {1: counts(0)}, 'a', None),
    'a pod without a valid index is not held':
        (per_index(), [failure(1), failure(None, 'b')], {0: counts(0)}, 'a b', None),
    'a counted pod passes on nothing': (per_index(), [failure(counted=True, ago=3)], {0: counts(0)}, '', None),
    'nor does a terminating pod that keeps its place':
        (per_index(2, 2, **POLICY), [pod('a', 'ready terminating', 0)], {1: counts(0)}, '', None),
    'each index has its own pause': (per_index(2, 2), [failure(ago=3)], {1: counts(0)}, '', 7),
    'the pause is over at its end': (per_index(), [failure(ago=10)], {0: counts(1)}, '', None),
    'ignored failures lengthen it too': (per_index(limit=9), [failure(ago=3, earlier=(1, 1))], {}, '', 37),
    'the shortest pause is the next': (per_index(2, 2), [failure(ago=3), failure(1, 'b', ago=8)], {}, '', 2),
    'an index keeps its place during its pause': (per_index(3, 1), [failure(ago=3)], {}, '', 7),
    'it keeps one place only': (per_index(4, 2), [failure(ago=3)], {1: counts(0)}, '', 7),
})  # fmt: skip
def test_each_index_is_retried_by_its_own_count_of_failures(*, made, pods, created, released, seconds):
    decided = plan(made, pods, NOW)
    assert (decided.create, decided.annotations) == (tuple(created), created)
    assert (uids(decided.release), decided.recheck_s) == (released, seconds)


def on_codes(operator, *values, action='FailJob', **more):
    return {'action': action, 'onExitCodes': {'operator': operator, 'values': values, **more}}


def on_conditions(*kinds, status='True'):
    return {'action': 'FailJob', 'onPodConditions': [{'type': kind, 'status': status} for kind in kinds]}


def by_code(container, code, number=0):
    text = (
        f'Container {container} for pod default/a failed with exit code {code} matching FailJob rule at index {number}'
    )
    return 'FailJob', text


def by_condition(kind):
    return 'FailJob', f'Pod default/a has condition {kind} matching FailJob rule at index 0'


COUNTS = 'Count', ''


@rules('policy verdict', {
    'without a rule a failure counts': ([], COUNTS),
    'In matches a listed code': ([on_codes('In', 1, 2)], by_code('main', 2)),
    'In matches no other': ([on_codes('In', 1)], COUNTS),
    'NotIn matches a code that is not listed': ([on_codes('NotIn', 3)], by_code('main', 2)),
    'NotIn matches neither a success nor a running container': ([on_codes('NotIn', 2, 3)], COUNTS),
    'init containers are matched': ([on_codes('In', 3)], by_code('init', 3)),
    'they come after the others': ([on_codes('In', 2, 3)], by_code('main', 2)),
    'a rule may name its container': ([on_codes('In', 2, 3, containerName='init')], by_code('init', 3)),
    'the first rule that matches decides':
        ([on_codes('In', 1), on_codes('In', 3), on_codes('In', 2, action='Ignore')], by_code('init', 3, 1)),
    'a condition is matched by type and status': ([on_conditions('Other', 'Evicted')], by_condition('Evicted')),
    'another status does not match': ([on_conditions('Ready')], COUNTS),
    'a rule may ask for a false condition': ([on_conditions('Ready', status='False')], by_condition('Ready')),
    'the first of the conditions of the pod is named': ([on_conditions('Broken', 'Evicted')], by_condition('Evicted')),
})  # fmt: skip
def test_a_failure_policy_judges_exit_codes_and_conditions(policy, verdict):
    made = pod('a', 'failed')
    statuses = {'Ready': 'False', 'Evicted': 'True', 'Broken': 'True'}
    made['status'] |= {
        'containerStatuses': [RUNS, exited(0), exited(2, name='main')],
        'initContainerStatuses': [exited(3, name='init')],
        'conditions': [{'type': kind, 'status': status} for kind, status in statuses.items()],
    }
    assert action_of(job(podFailurePolicy={'rules': policy}), made) == verdict


def test_the_first_fatal_pod_gives_the_job_its_message():
    pods = [failure(name=name, code=FAIL_JOB) for name in 'ab']
    (target,) = plan(job(**POLICY), pods, NOW).status['conditions']
    assert target['message'] == by_code('c', FAIL_JOB, 1)[1]


@rules('policy number', {
    'all named indexes have succeeded': ([{'succeededIndexes': '1-2,5'}], 0),
    'one of them has not': ([{'succeededIndexes': '1-3'}], None),
    'enough indexes have succeeded': ([{'succeededCount': 3}], 0),
    'too few have': ([{'succeededCount': 4}], None),
    'enough of the named ones have': ([{'succeededIndexes': '0-4', 'succeededCount': 2}], 0),
    'others do not make up for them': ([{'succeededIndexes': '0-4', 'succeededCount': 3}], None),
    'an empty rule is never met': ([{}], None),
    'the first rule that is met is named': ([{'succeededCount': 4}, {'succeededCount': 2}, {'succeededCount': 1}], 1),
})  # fmt: skip
def test_a_success_policy_is_met_by_named_or_counted_indexes(policy, number):
    message = success_rule(indexed(9, successPolicy={'rules': policy}), {1, 2, 5})
    assert message == ('' if number is None else f'Matched rules at index {number}')
