"""Kubernetes' rules for the pods that a Job creates, deletes and counts, and for its end.

Source: pkg/controller/job/job_controller.go, indexed_job_utils.go; pkg/controller/controller_utils.go (ActivePods).
"""

from kcontrol.controllers.job.plan import CREATE_MAX, failed, plan
from kcore.features.gates import gates_of
from tests.support.kcontrol.fixtures import NOW
from tests.support.kcontrol.job_inputs import (
    FAIL_JOB,
    IGNORE,
    POLICY,
    condition,
    having,
    indexed,
    job,
    per_index,
    pod,
    uids,
)
from tests.support.kcontrol.pod_states import before
from tests.support.rules import rules

RUNNING = pod('r', 'ready')
TERMINATING = pod('t', 'ready terminating')
SUCCEEDED = pod('s', 'succeeded')
FAILED = pod('f', 'failed')
ONLY_FAILED = {'podReplacementPolicy': 'Failed'}


def deleted(made):
    return made | {'metadata': made['metadata'] | {'deletionTimestamp': before(1)}}


@rules('made pods created stopped', {
    'as many run as the parallelism allows': (job(5, 3), [RUNNING], [None] * 2, ''),
    'no more run than completions are missing': (job(5, 3, status=having(succeeded=3)), [SUCCEEDED], [None], ''),
    'a full Job gets no pod': (job(5, 1), [RUNNING], [], ''),
    'a pass creates a limited number': (job(900, 900), [], [None] * CREATE_MAX, ''),
    'a parallelism of zero stops all pods': (job(5, 0), [RUNNING], [], 'r'),
    'a failed pod is replaced': (job(), [FAILED], [None], ''),
    'a young pod delays no other': (job(2, 2), [pod('a', 'pending', age=1)], [None], ''),
    'a terminating pod is replaced': (job(), [TERMINATING], [None], ''),
    'with the policy Failed, a terminating pod keeps its place': (job(**ONLY_FAILED), [TERMINATING], [], ''),
    'with the policy Failed, it is replaced once it has failed':
        (job(**ONLY_FAILED), [pod('a', 'failed terminating')], [None], ''),
    'a terminating pod makes no other a surplus': (job(**ONLY_FAILED), [RUNNING, TERMINATING], [], ''),
    'a work queue runs at its parallelism': (job(None, 3), [RUNNING], [None] * 2, ''),
    'a work queue creates none after a success': (job(None, 3), [RUNNING, SUCCEEDED], [], ''),
    'a work queue stops none after a success': (job(None, 0), [RUNNING, SUCCEEDED], [], ''),
    'a suspended Job stops its pods': (job(5, 3, suspend=True), [RUNNING, TERMINATING, FAILED], [], 'r'),
    'a Job that is being deleted leaves its pods to the collector': (deleted(job(5, 3)), [RUNNING], [], ''),
    'a finished Job creates none': (job(5, 3, status=having(condition('Failed'))), [], [], ''),
    'the lowest indexes without a success or a pod come first':
        (indexed(9, 3, status=having(completedIndexes='0')), [pod('a', 'ready', 2), pod('b', 'succeeded', 3)],
         [1, 4], ''),
    'an index that succeeds twice is one completion':
        (indexed(3, 3), [pod('a', 'succeeded', 0), pod('b', 'succeeded', 0)], [1, 2], ''),
    'a terminating pod frees its index': (indexed(2, 2), [pod('a', 'ready terminating', 0)], [0, 1], ''),
    'with the policy Failed, a terminating pod keeps its index':
        (indexed(2, 2, **ONLY_FAILED), [pod('a', 'ready terminating', 0)], [1], ''),
    'a pod without an index goes': (indexed(3, 3), [pod('a', 'ready', 0), RUNNING], [], 'r'),
    'a pod whose index is not below the completions goes':
        (indexed(3, 3), [pod('a', 'ready', 2), pod('b', 'ready', 3)], [], 'b'),
    'of two pods of one index the less advanced goes':
        (indexed(3, 3), [pod('a', 'ready', 0), pod('b', 'pending', 0), pod('c', 'unscheduled', 1)], [], 'b'),
    'duplicates go first, then the least advanced':
        (indexed(3, 1), [pod('a', 'ready', 0), pod('b', 'unready', 0), pod('c', 'pending', 1)], [], 'b c'),
})  # fmt: skip
def test_a_job_runs_the_pods_that_it_still_needs(made, pods, created, stopped):
    decided = plan(made, pods, NOW)
    assert list(decided.create) == created
    assert uids(decided.delete) == stopped


def unready_since(seconds, made):
    made['status']['conditions'] = [{'type': 'Ready', 'status': 'False', 'lastTransitionTime': before(seconds)}]
    return made


@rules('goes stays', {
    'unscheduled before pending': (pod('a', 'unscheduled'), pod('b', 'pending', age=9)),
    'pending before unknown': (pod('a', 'pending'), pod('b', 'unknown', age=9)),
    'unknown before running': (pod('a', 'unknown'), pod('b', 'unready', age=9)),
    'unready before ready': (pod('a', 'unready'), pod('b', 'ready', age=9, restarts=(5, 0, 0))),
    'ready for a shorter time': (pod('a', 'fresh'), pod('b', 'ready', age=9, restarts=(5, 0, 0))),
    'more restarts': (pod('a', 'ready', restarts=(2, 0, 0)), pod('b', 'ready', age=9, restarts=(1, 5, 0))),
    'more restarts of a sidecar': (pod('a', 'ready', restarts=(1, 1, 0)), pod('b', 'ready', age=9, restarts=(1, 0, 5))),
    'the younger': (pod('a', 'ready', age=9), pod('b', 'ready')),
    'the younger, whichever turned unready first':
        (unready_since(8, pod('a', 'unready', age=9)), unready_since(1, pod('b', 'unready'))),
})  # fmt: skip
def test_a_lower_parallelism_stops_the_pod_that_has_done_least(goes, stays):
    assert plan(job(5, 1), [goes, stays], NOW).delete == (goes,)
    assert plan(job(5, 1), [stays, goes], NOW).delete == (goes,)


@rules('words by_default only_failed', {
    'a running pod': ('ready', False, False),
    'a failed pod': ('failed', True, True),
    'a terminating pod': ('ready terminating', True, False),
    'a deleted pod that has succeeded': ('succeeded terminating', False, False),
})  # fmt: skip
def test_the_replacement_policy_decides_whether_a_pod_has_failed(words, by_default, only_failed):
    assert failed(job(), pod('a', words)) is by_default
    assert failed(job(**ONLY_FAILED), pod('a', words)) is only_failed


IGNORES_READY = ONLY_FAILED | {
    'podFailurePolicy': {'rules': [{'action': 'Ignore', 'onPodConditions': [{'type': 'Ready', 'status': 'True'}]}]}
}


def uncounted(**kinds):
    return {'uncountedTerminatedPods': {kind: text.split() for kind, text in kinds.items()}}


@rules('made pods figures released', {
    'pods that have not ended are active or terminating':
        (job(9, 9, **ONLY_FAILED), [RUNNING, pod('a', 'pending'), TERMINATING],
         {'active': 2, 'ready': 1, 'terminating': 1}, ''),
    'figures that fall to zero go': (job(9, status=having(active=2, ready=2, terminating=1)), [], {}, ''),
    'an ended pod is noted before its finalizer goes':
        (job(9), [SUCCEEDED, FAILED], uncounted(succeeded='s', failed='f'), 'f s'),
    'it is noted once':
        (job(9, status=having(**uncounted(succeeded='s', failed='f'))), [SUCCEEDED, FAILED],
         uncounted(succeeded='s', failed='f'), 'f s'),
    'it is counted when its finalizer or the pod is gone':
        (job(9, status=having(succeeded=2, failed=1, **uncounted(succeeded='a', failed='b c'))),
         [pod('a', 'succeeded', counted=True)], {'succeeded': 3, 'failed': 3}, ''),
    'a counted pod is not counted again': (job(9), [pod('a', 'failed', counted=True)], {}, ''),
    'a terminating pod counts as failed': (job(9), [TERMINATING], {'terminating': 1, **uncounted(failed='t')}, 't'),
    'it stays failed if it then succeeds':
        (job(9, status=having(**uncounted(failed='a'))), [pod('a', 'succeeded terminating')],
         uncounted(failed='a'), 'a'),
    'a deleted pod that had succeeded counts so':
        (job(9), [pod('a', 'succeeded terminating')], uncounted(succeeded='a'), 'a'),
    'an ignored failure does not count': (job(9, **POLICY), [pod('a', 'failed', code=IGNORE)], {}, 'a'),
    'a Job without indexes completes none': (job(9), [pod('a', 'succeeded', 0)], uncounted(succeeded='a'), 'a'),
    'a Job that is being deleted still counts': (deleted(job(9)), [FAILED], uncounted(failed='f'), 'f'),
    'a failing Job counts the pods that it stops as failed':
        (job(9, backoffLimit=0), [FAILED, RUNNING, TERMINATING, pod('a', 'pending', counted=True)],
         {'active': 2, 'ready': 1, 'terminating': 1, **uncounted(failed='f t r')}, 'f t'),
    'a failing Job does not wait for the exit of a terminating pod to count it':
        (job(9, activeDeadlineSeconds=1, **ONLY_FAILED), [TERMINATING, pod('a', 'ready terminating', counted=True)],
         {'terminating': 2, **uncounted(failed='t')}, 't'),
    'a failing Job does not count a pod that its policy ignores':
        (job(9, activeDeadlineSeconds=1, **IGNORES_READY), [RUNNING], {'active': 1, 'ready': 1}, ''),
    'a succeeding Job does not count the pods that it stops':
        (job(**ONLY_FAILED), [SUCCEEDED, RUNNING, TERMINATING],
         {'active': 1, 'ready': 1, 'terminating': 1, **uncounted(succeeded='s')}, 's t'),
    'a failure needs an index below the completions':
        (indexed(2), [pod('a', 'failed', 1), pod('b', 'failed', 2), FAILED], uncounted(failed='a'), 'a b f'),
    'so does a pod that a failing Job stops':
        (indexed(2, activeDeadlineSeconds=1), [pod('a', 'pending', 1), pod('b', 'pending', 2)],
         {'active': 2, **uncounted(failed='a')}, ''),
})  # fmt: skip
def test_a_job_counts_each_pod_once(made, pods, figures, released):
    decided = plan(made, pods, NOW)
    shown = {key: value for key, value in decided.status.items() if key not in ('conditions', 'startTime')}
    assert shown == {'ready': 0, 'terminating': 0, **uncounted(), **figures}
    assert uids(decided.release) == released


@rules('known pods completed count', {
    'a success adds its index': ('0,1', [pod('a', 'succeeded', 2)], '0-2', 3),
    'an index counts once': ('0', [pod('a', 'succeeded', 0)], '0', 1),
    'a success needs an index below the completions': ('', [pod('a', 'succeeded', 5), SUCCEEDED], None, None),
    'a Job that was scaled down forgets the indexes that it lost': ('3-7', [], '3,4', 2),
    'that may be all of them': ('5', [], None, None),
})  # fmt: skip
def test_an_indexed_job_counts_indexes_and_not_pods(known, pods, completed, count):
    status = plan(indexed(5, status=having(completedIndexes=known)), pods, NOW).status
    assert (status.get('completedIndexes'), status.get('succeeded')) == (completed, count)


def restarted(*restarts, words='ready'):
    return pod('a', words, restarts=restarts)


FAILS = 'FailureTarget', 'BackoffLimitExceeded'
OVERDUE = 'FailureTarget', 'DeadlineExceeded'
SUCCEEDS = 'SuccessCriteriaMet', 'CompletionsReached'
FIRST_INDEX = {'successPolicy': {'rules': [{'succeededIndexes': '0'}]}}
FATAL = pod('a', 'failed', code=FAIL_JOB)
TWO_LOST = [pod('a', 'failed', 0), pod('b', 'failed', 1)]


@rules('made pods verdict', {
    'it succeeds with its completions': (job(2, status=having(succeeded=1)), [SUCCEEDED], SUCCEEDS),
    'it goes on with fewer': (job(2), [SUCCEEDED], None),
    'zero completions are reached at once': (job(0), [], SUCCEEDS),
    'an Indexed Job needs each index': (indexed(2), [pod('a', 'succeeded', 0), pod('b', 'succeeded', 0)], None),
    'an Indexed Job succeeds with all': (indexed(2), [pod('a', 'succeeded', 0), pod('b', 'succeeded', 1)], SUCCEEDS),
    'a success policy needs no more than it names':
        (indexed(2, **FIRST_INDEX), [pod('a', 'succeeded', 0)], ('SuccessCriteriaMet', 'SuccessPolicy')),
    'a work queue needs a success': (job(None), [FAILED], None),
    'a work queue waits for its other pods': (job(None), [SUCCEEDED, RUNNING], None),
    'a work queue succeeds when they have ended': (job(None), [SUCCEEDED, FAILED], SUCCEEDS),
    'or when a suspension stops them': (job(None, suspend=True), [SUCCEEDED, RUNNING], SUCCEEDS),
    'it may fail as often as its backoff limit': (job(backoffLimit=2, status=having(failed=1)), [FAILED], None),
    'one more failure ends it': (job(backoffLimit=2, status=having(failed=2)), [FAILED], FAILS),
    'with OnFailure, fewer restarts than the limit are allowed':
        (job(backoffLimit=3, restart='OnFailure'), [restarted(1, 1, 0)], None),
    'the restarts of all its containers reach the limit':
        (job(backoffLimit=3, restart='OnFailure'), [restarted(1, 1, 1)], FAILS),
    'a limit of zero allows the first run': (job(backoffLimit=0, restart='OnFailure'), [RUNNING], None),
    'a limit of zero allows no restart': (job(backoffLimit=0, restart='OnFailure'), [restarted(1, 0, 0)], FAILS),
    'the restarts of an ended pod do not count':
        (job(2, backoffLimit=1, restart='OnFailure'), [restarted(5, 0, 0, words='succeeded')], None),
    'with Never, restarts do not count': (job(backoffLimit=1), [restarted(0, 5, 0)], None),
    'it goes on before its deadline': (job(activeDeadlineSeconds=101), [], None),
    'it fails at its deadline': (job(activeDeadlineSeconds=100), [], OVERDUE),
    'a suspended Job has no deadline': (job(activeDeadlineSeconds=1, suspend=True), [], None),
    'the deadline counts from the start': (job(activeDeadlineSeconds=1, status={}), [], None),
    'a FailJob rule ends it at once': (job(**POLICY), [FATAL], ('FailureTarget', 'PodFailurePolicy')),
    'a failure that no rule matches only counts': (job(**POLICY), [FAILED], None),
    'it may have maxFailedIndexes': (per_index(3, limit=0, maxFailedIndexes=2), TWO_LOST, None),
    'one more failed index ends it':
        (per_index(3, limit=0, maxFailedIndexes=1), TWO_LOST, ('FailureTarget', 'MaxFailedIndexesExceeded')),
    'a failed index lets the others run': (per_index(3, limit=0), TWO_LOST, None),
    'a failed index fails it when all have ended':
        (per_index(3, limit=0), [*TWO_LOST, pod('c', 'succeeded', 2)], ('FailureTarget', 'FailedIndexes')),
    'a FailJob rule comes before the backoff limit':
        (job(backoffLimit=0, **POLICY), [FATAL], ('FailureTarget', 'PodFailurePolicy')),
    'the backoff limit comes before the deadline': (job(backoffLimit=0, activeDeadlineSeconds=1), [FAILED], FAILS),
    'the deadline comes before failed indexes': (per_index(2, limit=0, activeDeadlineSeconds=1), TWO_LOST, OVERDUE),
    'the deadline comes before maxFailedIndexes':
        (per_index(3, limit=0, maxFailedIndexes=1, activeDeadlineSeconds=1), TWO_LOST, OVERDUE),
    'a failure comes before a success': (job(backoffLimit=0), [SUCCEEDED, FAILED], FAILS),
    'a failure that was announced holds':
        (job(status=having(condition('FailureTarget'))), [SUCCEEDED], ('FailureTarget', 'Earlier')),
    'a success that was announced holds':
        (job(9, backoffLimit=0, status=having(condition('SuccessCriteriaMet'))), [FAILED],
         ('SuccessCriteriaMet', 'Earlier')),
    'a false condition announces nothing':
        (job(status=having(*(condition(kind, status='False') for kind, _ in (FAILS, SUCCEEDS)))), [], None),
})  # fmt: skip
def test_a_job_ends_for_the_first_reason_that_holds(made, pods, verdict):
    conditions = plan(made, pods, NOW).status.get('conditions', ())
    interim = [c for c in conditions if c['type'] in ('FailureTarget', 'SuccessCriteriaMet') and c['status'] == 'True']
    assert [(c['type'], c['reason']) for c in interim] == ([verdict] if verdict else [])


FAILING = job(status=having(condition('FailureTarget')))
SUCCEEDING = job(status=having(condition('SuccessCriteriaMet')))


@rules('made pods final stopped event', {
    'it first stops its pods': (FAILING, [pod('a', 'ready', counted=True)], [], 'a', None),
    'it waits for terminating pods': (FAILING, [pod('a', 'ready terminating', counted=True)], [], '', None),
    'it waits until all pods are counted': (SUCCEEDING, [SUCCEEDED], [], '', None),
    'then it has failed': (FAILING, [], ['Failed'], '', ('Warning', 'Earlier', 'earlier')),
    'or it is complete':
        (SUCCEEDING, [pod('a', 'succeeded terminating', counted=True)], ['Complete'], '',
         ('Normal', 'Completed', 'Job completed')),
})  # fmt: skip
def test_the_final_condition_follows_when_nothing_is_left_to_do(*, made, pods, final, stopped, event):
    decided = plan(made, pods, NOW)
    interim, *later = decided.status['conditions']
    assert interim == made['status']['conditions'][0]
    assert [(c['type'], c['reason'], c['message']) for c in later] == [(kind, 'Earlier', 'earlier') for kind in final]
    assert decided.status.get('completionTime') == (before(0) if final == ['Complete'] else None)
    assert (uids(decided.delete), decided.note) == (stopped, event)


SUSPENDED = having(condition('Other'), condition('Suspended'))
RESUMED = having(condition('Other'), condition('Suspended', status='False'))


@rules('made release started suspended event', {
    'it starts with its first pass': (job(status={}), '', 0, None, None),
    'it keeps its start': (job(), '', 100, None, None),
    'it does not start while it is suspended': (job(suspend=True, status={}), '', None, ('True', 0), 'Suspended'),
    'a suspension clears the start': (job(suspend=True, status=RESUMED), '1.36', None, ('True', 0), 'Suspended'),
    'before 1.36 it does not': (job(suspend=True), '1.35', 100, ('True', 0), 'Suspended'),
    'a suspension is reported once': (job(suspend=True, status=SUSPENDED), '', 100, ('True', 50), None),
    'it starts anew when it is resumed': (job(status=SUSPENDED), '', 0, ('False', 0), 'Resumed'),
    'also if it then has a pod too many': (job(1, 0, status=SUSPENDED), '', 0, ('False', 0), 'Resumed'),
    'that is reported once': (job(status=RESUMED), '', 100, ('False', 50), None),
})  # fmt: skip
def test_a_suspension_shows_in_the_start_time_a_condition_and_an_event(*, made, release, started, suspended, event):
    """Times are seconds before now. `suspended` has the condition's status and the time of its transition."""
    decided = plan(made, [RUNNING], NOW, gates=gates_of(release))
    assert decided.status.get('startTime') == (None if started is None else before(started))
    others = [c for c in made['status'].get('conditions', ()) if c['type'] != 'Suspended']
    conditions = decided.status.get('conditions', [])
    assert conditions[: len(others)] == others
    own = [(c['type'], c['status'], c['lastTransitionTime']) for c in conditions[len(others) :]]
    assert own == ([('Suspended', suspended[0], before(suspended[1]))] if suspended else [])
    assert decided.note == (event and ('Normal', event, f'Job {event.lower()}'))


JUST_FAILED = pod('a', 'failed', 0, ago=3)
DONE = having(condition('Complete'))


@rules('made pods seconds', {
    'nothing is due': (job(), [], None),
    'the deadline': (job(activeDeadlineSeconds=130), [], 30),
    'the deadline of a Job that starts now': (job(activeDeadlineSeconds=130, status={}), [], 130),
    'the deadline of a full Job': (job(activeDeadlineSeconds=130), [RUNNING], 30),
    'the deadline of a Job that stops a pod': (job(1, 0, activeDeadlineSeconds=130), [RUNNING], 30),
    'the deadline of a Job with limits per index': (per_index(activeDeadlineSeconds=130), [], 30),
    'a back-off that ends before the deadline': (job(activeDeadlineSeconds=130), [JUST_FAILED], 7),
    'a deadline that comes before the end of the back-off': (job(activeDeadlineSeconds=102), [JUST_FAILED], 2),
    'no back-off if no pod is missing': (job(), [JUST_FAILED, RUNNING], None),
    'the time to live of a finished Job': (job(ttlSecondsAfterFinished=80, status=DONE), [], 30),
    'a finished Job without one stays': (job(status=DONE), [], None),
    'so does one whose end has no time':
        (job(ttlSecondsAfterFinished=80, status=having({'type': 'Complete', 'status': 'True'})), [], None),
})  # fmt: skip
def test_a_job_is_looked_at_again_when_its_next_time_is_due(made, pods, seconds):
    assert plan(made, pods, NOW).recheck_s == seconds


def test_a_finished_job_keeps_its_status_and_holds_no_pod():
    decided = plan(job(status=DONE), [FAILED, pod('a', 'failed', counted=True)], NOW)
    assert (decided.status, uids(decided.release)) == (DONE, 'f')
