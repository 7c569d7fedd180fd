"""Jobs: each completion is counted once, whatever crashes in between; policies, deadlines, end to end."""

import random
from datetime import timedelta

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kapi.kinds.batch.job import KIND
from kcontrol.controllers.job import plan as jobs
from kcontrol.controllers.job.indexes import INDEX, parse, show
from kcontrol.controllers.job.policy import action_of, success_rule
from kcontrol.controllers.job.reconcile import JOBS, new_pod
from kcore.features.gates import gates_of
from kcore.meta.gvk import PODS
from kcore.meta.objects import condition_is, is_pod_finished


def job(**spec) -> dict:
    base = {
        'parallelism': 1,
        'completions': 1,
        'backoffLimit': 6,
        'completionMode': 'NonIndexed',
        'selector': {'matchLabels': {'job': 'j'}},
        'template': {
            'metadata': {'labels': {'job': 'j'}},
            'spec': {'restartPolicy': 'Never', 'containers': [{'name': 'c', 'image': 'x'}]},
        },
    }
    return {'metadata': {'name': 'j', 'namespace': 'default', 'uid': 'j'}, 'spec': {**base, **spec}}


def accepted(made: dict, decided: jobs.JobPlan) -> dict:
    """The Job with the planned status, which the API server must accept."""
    new = {**made, 'status': decided.status}
    assert not list(KIND.strategy.validate_status(new, made))
    return new


class World:
    """A Job and its pods; every write of a pass may be the last one before a crash."""

    def __init__(self, made: dict, now) -> None:
        self.job = made
        self.now = now
        self.pods = {}
        self.serial = 0
        self.truth = {'Succeeded': 0, 'Failed': 0}
        self.indexes: set[int] = set()

    def step(self, chance) -> None:
        decided = jobs.plan(self.job, list(self.pods.values()), self.now)
        if chance.random() < 0.1:
            return
        self.job = accepted(self.job, decided)
        for pod in [*decided.release, *decided.delete]:
            if chance.random() < 0.1:
                return
            held = self.pods.get(pod['metadata']['uid'])
            if held is not None:
                self.pods[pod['metadata']['uid']] = {**held, 'metadata': {**held['metadata'], 'finalizers': []}}
        for pod in decided.delete:
            self.pods.pop(pod['metadata']['uid'], None)
        for index in decided.create:
            if chance.random() < 0.1:
                return
            self.serial += 1
            pod = new_pod(self.job, index, decided.annotations)
            uid = f'p{self.serial}'
            pod['metadata'] |= {'uid': uid, 'name': uid, 'creationTimestamp': '2026-01-02T00:00:00Z'}
            self.pods[uid] = {**pod, 'status': {'phase': 'Running'}}

    def pods_end(self, chance) -> None:
        self.now += timedelta(seconds=chance.choice([1, 30, 700]))
        for uid, pod in [*self.pods.items()]:
            if is_pod_finished(pod):
                if not pod['metadata']['finalizers'] and chance.random() < 0.3:
                    del self.pods[uid]  # another client deletes the pod
            elif chance.random() < 0.5:
                phase = chance.choice(['Succeeded', 'Succeeded', 'Failed'])
                self.truth[phase] += 1
                self.pods[uid] = {**pod, 'status': {'phase': phase}}

    @property
    def running(self) -> int:
        return sum(not is_pod_finished(p) for p in self.pods.values())


@settings(max_examples=120, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    completions=st.integers(1, 8),
    parallelism=st.integers(1, 5),
    indexed=st.booleans(),
    seed=st.integers(0, 10**6),
)
def test_completions_are_counted_once_through_crashes(completions, parallelism, indexed, seed, now):
    chance = random.Random(seed)
    mode = 'Indexed' if indexed else 'NonIndexed'
    world = World(job(completions=completions, parallelism=parallelism, backoffLimit=1000, completionMode=mode), now)
    for _ in range(3000):
        world.step(chance)
        assert world.running <= parallelism
        live = [p['metadata']['annotations'][INDEX] for p in world.pods.values() if indexed and not is_pod_finished(p)]
        assert len(live) == len(set(live)), 'two pods of one index'
        if jobs.finished(world.job):
            break
        world.pods_end(chance)
    status = world.job['status']
    assert condition_is(world.job, 'Complete')
    assert status['succeeded'] == completions
    assert status.get('failed', 0) == world.truth['Failed']
    if indexed:
        assert parse(status['completedIndexes']) == set(range(completions))
    else:
        assert world.truth['Succeeded'] == completions
    assert status['uncountedTerminatedPods'] == {}


@settings(max_examples=80, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(
    completions=st.integers(1, 6),
    parallelism=st.integers(1, 4),
    limit=st.integers(0, 2),
    seed=st.integers(0, 10**6),
)
def test_each_index_has_its_own_backoff_limit_through_crashes(completions, parallelism, limit, seed, now):
    chance = random.Random(seed)
    spec = {'completions': completions, 'parallelism': parallelism, 'completionMode': 'Indexed'}
    world = World(job(**{**spec, 'backoffLimitPerIndex': limit, 'backoffLimit': 2**31 - 1}), now)
    doomed = {i for i in range(completions) if chance.random() < 0.4}
    tries: dict[int, int] = {}
    for _ in range(3000):
        world.step(chance)
        assert world.running <= parallelism
        if jobs.finished(world.job):
            break
        world.now += timedelta(seconds=chance.choice([1, 30, 700]))
        for uid, held in [*world.pods.items()]:
            if not is_pod_finished(held) and chance.random() < 0.5:
                index = int(held['metadata']['annotations'][INDEX])
                tries[index] = tries.get(index, 0) + 1
                world.pods[uid] = {**held, 'status': {'phase': 'Failed' if index in doomed else 'Succeeded'}}
    status = world.job['status']
    assert condition_is(world.job, 'Failed' if doomed else 'Complete')
    assert parse(status['failedIndexes']) == doomed
    assert parse(status.get('completedIndexes')) == set(range(completions)) - doomed
    assert all(count == (limit + 1 if index in doomed else 1) for index, count in tries.items())
    assert status.get('failed', 0) == (limit + 1) * len(doomed)


def test_a_fail_index_rule_fails_one_index_and_too_many_failed_indexes_end_the_job(now):
    rule = {'action': 'FailIndex', 'onExitCodes': {'operator': 'In', 'values': [42]}}
    spec = {
        'completionMode': 'Indexed',
        'completions': 4,
        'parallelism': 4,
        'backoffLimitPerIndex': 3,
        'podFailurePolicy': {'rules': [rule]},
    }
    pods = [pod('a', 'Failed', index=1, codes=[42]), pod('b', 'Running', index=0)]
    step = jobs.plan(job(**spec), pods, now)
    assert step.status['failedIndexes'] == '1'
    assert step.create == (2, 3)
    over = jobs.plan(job(**spec, maxFailedIndexes=0), pods, now)
    assert types(over.status) == {'FailureTarget': 'MaxFailedIndexesExceeded'}


@pytest.mark.parametrize('change', [{'suspend': True}, {'parallelism': 1}], ids=['suspended', 'surplus'])
def test_an_index_keeps_its_count_of_failures_while_other_pods_are_stopped(change, now):
    spec = {'completionMode': 'Indexed', 'completions': 3, 'parallelism': 3, 'backoffLimitPerIndex': 1}
    pods = [pod('a', 'Failed', index=0), pod('b', 'Running', index=1), pod('c', 'Running', index=2)]
    step = jobs.plan(job(**spec | change), pods, now)
    assert step.delete
    assert step.release == (), 'only the failed pod has the count for its replacement'


def test_pods_beyond_the_completions_of_a_job_that_was_scaled_down_do_not_count_as_failed(now):
    scaled = {'completionMode': 'Indexed', 'backoffLimitPerIndex': 0}
    pods = [pod('a', 'Failed', index=0), pod('b', 'Running', index=1), pod('c', 'Failed', index=2)]
    assert jobs.plan(job(**scaled), pods, now).status['uncountedTerminatedPods'] == {'failed': ['a']}
    assert jobs.plan(job(**scaled), pods[2:], now).release == (pods[2],), 'it waits for no replacement'


def pod(uid: str, phase: str, *, finalizer: bool = True, index: int | None = None, codes=(), at: str = '') -> dict:
    meta = {'name': uid, 'namespace': 'default', 'uid': uid, 'creationTimestamp': at or '2026-01-02T11:00:00Z'}
    meta |= {'finalizers': [jobs.FINALIZER] if finalizer else []}
    meta |= {'annotations': {INDEX: str(index)} if index is not None else {}}
    ended = [
        {'name': 'c', 'state': {'terminated': {'exitCode': c, 'finishedAt': at or '2026-01-02T11:00:00Z'}}}
        for c in codes
    ]
    return {'metadata': meta, 'spec': {}, 'status': {'phase': phase, 'containerStatuses': ended}}


def types(status: dict) -> dict[str, str]:
    return {c['type']: c['reason'] for c in status.get('conditions', ()) if c['status'] == 'True'}


def test_a_failed_pod_is_replaced_after_a_growing_pause(now, ago):
    one = jobs.plan(job(), [pod('a', 'Failed', at=ago(4), codes=[1])], now)
    assert (one.create, one.recheck_s) == ((), 6.0)
    later = jobs.plan(job(), [pod('a', 'Failed', at=ago(11), codes=[1])], now)
    assert later.create == (None,)
    two = [pod('a', 'Failed', at=ago(30), codes=[1]), pod('b', 'Failed', at=ago(11), codes=[1])]
    assert jobs.plan(job(), two, now).recheck_s == 9.0


def test_too_many_failures_end_the_job_once_every_pod_is_counted(now, golden):
    pods = [pod(str(i), 'Failed', codes=[1]) for i in range(3)] + [pod('r', 'Running')]
    first = jobs.plan(job(backoffLimit=2, parallelism=2, completions=2), pods, now)
    assert types(first.status) == {'FailureTarget': 'BackoffLimitExceeded'}
    assert [p['metadata']['uid'] for p in first.delete] == ['r']
    counted = [pod(str(i), 'Failed', finalizer=False, codes=[1]) for i in range(3)]
    last = jobs.plan({**job(backoffLimit=2), 'status': first.status}, counted, now)
    assert types(last.status) == {'FailureTarget': 'BackoffLimitExceeded', 'Failed': 'BackoffLimitExceeded'}
    assert last.status['failed'] == 4, 'the pod that still ran has failed with its Job'
    golden('job-backoff-limit', [first.status, last.status])


def test_a_job_past_its_deadline_fails(now, ago):
    made = {**job(activeDeadlineSeconds=60), 'status': {'startTime': ago(59)}}
    assert jobs.plan(made, [pod('r', 'Running')], now).recheck_s == 1.0
    made['status']['startTime'] = ago(60)
    assert types(jobs.plan(made, [pod('r', 'Running')], now).status) == {'FailureTarget': 'DeadlineExceeded'}


def test_pods_that_a_deadline_ends_are_counted_as_failed_once(now, ago):
    made = {**job(activeDeadlineSeconds=60, parallelism=2, completions=2), 'status': {'startTime': ago(61)}}
    running = [pod('a', 'Running'), pod('b', 'Pending')]
    first = jobs.plan(made, running, now)
    assert first.status['uncountedTerminatedPods'] == {'failed': ['a', 'b']}
    again = jobs.plan({**made, 'status': first.status}, running, now)
    assert again.status['uncountedTerminatedPods'] == {'failed': ['a', 'b']}, 'a pass that crashed counts nothing twice'
    last = jobs.plan({**made, 'status': again.status}, [], now)
    assert (last.status['failed'], types(last.status)['Failed']) == (2, 'DeadlineExceeded')


@pytest.mark.parametrize('field', ['containerStatuses', 'initContainerStatuses'])
def test_restarts_of_any_container_use_up_the_backoff_limit(field, now):
    made = job(backoffLimit=3)
    made['spec']['template']['spec']['restartPolicy'] = 'OnFailure'
    restarting = pod('a', 'Pending')
    restarting['status'][field] = [{'name': 'c', 'restartCount': 2}]
    assert types(jobs.plan(made, [restarting], now).status) == {}
    restarting['status'][field] = [{'name': 'c', 'restartCount': 3}]
    assert types(jobs.plan(made, [restarting], now).status) == {'FailureTarget': 'BackoffLimitExceeded'}


def test_a_suspended_job_stops_its_pods_without_counting_them(now):
    suspended = {**job(suspend=True), 'status': {'startTime': 'x'}}
    step = jobs.plan(suspended, [pod('r', 'Running')], now, gates=gates_of('1.35'))
    assert len(step.delete) == 1
    assert step.status['startTime'] == 'x'
    assert 'failed' not in step.status
    resumed = jobs.plan({**job(), 'status': step.status}, [], now)
    assert (resumed.create, resumed.status['startTime']) == ((None,), '2026-01-02T12:00:00Z')
    assert resumed.note == ('Normal', 'Resumed', 'Job resumed')


def test_a_work_queue_job_with_a_success_ends_when_it_is_suspended(now):
    queue = job(parallelism=4, suspend=True)
    del queue['spec']['completions']
    step = jobs.plan(queue, [pod('a', 'Succeeded'), pod('b', 'Running')], now)
    accepted(queue, step)
    assert types(step.status) == {'SuccessCriteriaMet': 'CompletionsReached'}
    assert [stopped['metadata']['name'] for stopped in step.delete] == ['b']


def test_a_work_queue_job_with_a_success_keeps_its_pods_when_its_parallelism_is_lowered(now):
    queue = job(parallelism=0)
    del queue['spec']['completions']
    assert jobs.plan(queue, [pod('a', 'Succeeded'), pod('b', 'Running')], now).delete == ()


def test_a_work_queue_job_is_done_when_one_pod_succeeded_and_all_have_ended(now):
    queue = job(parallelism=3)
    del queue['spec']['completions']
    assert len(jobs.plan(queue, [], now).create) == 3
    some = jobs.plan(queue, [pod('a', 'Succeeded'), pod('b', 'Running')], now)
    assert (some.create, some.delete, types(some.status)) == ((), (), {})
    done = jobs.plan(queue, [pod('a', 'Succeeded', finalizer=False), pod('b', 'Failed', finalizer=False)], now)
    assert types(done.status) == {}, 'a success that was never counted is no success'
    counted = {**queue, 'status': {'succeeded': 1}}
    assert 'Complete' in types(jobs.plan(counted, [], now).status)


def test_exit_codes_and_conditions_drive_the_failure_policy():
    policy = {
        'rules': [
            {'action': 'FailJob', 'onExitCodes': {'operator': 'In', 'values': [42]}},
            {'action': 'Ignore', 'onPodConditions': [{'type': 'DisruptionTarget', 'status': 'True'}]},
            {'action': 'Count', 'onExitCodes': {'operator': 'NotIn', 'values': [1]}},
        ]
    }
    made = job(podFailurePolicy=policy)
    action, text = action_of(made, pod('a', 'Failed', codes=[42]))
    assert action == 'FailJob'
    assert 'exit code 42 matching FailJob rule at index 0' in text
    evicted = pod('b', 'Failed', codes=[1])
    evicted['status']['conditions'] = [{'type': 'DisruptionTarget', 'status': 'True'}]
    assert action_of(made, evicted)[0] == 'Ignore'
    assert action_of(made, pod('c', 'Failed', codes=[7]))[0] == 'Count'
    assert action_of(made, pod('d', 'Failed', codes=[1])) == ('Count', '')


def test_an_ignored_failure_does_not_count_and_a_fatal_one_ends_the_job(now):
    policy = {
        'rules': [
            {'action': 'Ignore', 'onExitCodes': {'operator': 'In', 'values': [3]}},
            {'action': 'FailJob', 'onExitCodes': {'operator': 'In', 'values': [42]}},
        ]
    }
    ignored = jobs.plan(job(podFailurePolicy=policy, backoffLimit=0), [pod('a', 'Failed', codes=[3])], now)
    assert types(ignored.status) == {}
    assert len(ignored.release) == 1
    fatal = jobs.plan(job(podFailurePolicy=policy), [pod('a', 'Failed', codes=[42])], now)
    assert types(fatal.status) == {'FailureTarget': 'PodFailurePolicy'}


def test_the_running_pods_of_a_failed_job_count_as_failed_unless_its_policy_ignores_them(now):
    disrupted = [{'type': 'DisruptionTarget', 'status': 'True'}]
    made = job(backoffLimit=0, podFailurePolicy={'rules': [{'action': 'Ignore', 'onPodConditions': disrupted}]})
    evicted = pod('evicted', 'Running')
    evicted['status']['conditions'] = disrupted
    decided = jobs.plan(made, [pod('failed', 'Failed'), pod('running', 'Running'), evicted], now)
    assert decided.status['uncountedTerminatedPods'] == {'failed': ['failed', 'running']}


def test_a_success_policy_ends_an_indexed_job_early():
    made = job(successPolicy={'rules': [{'succeededIndexes': '0,2'}, {'succeededIndexes': '1-3', 'succeededCount': 2}]})
    assert success_rule(made, {0}) == ''
    assert success_rule(made, {0, 2}) == 'Matched rules at index 0'
    assert success_rule(made, {1, 3}) == 'Matched rules at index 1'


@given(st.sets(st.integers(0, 60)))
def test_completion_indexes_survive_formatting_and_parsing(indexes):
    assert parse(show(indexes)) == indexes


def test_a_finished_job_is_deleted_after_its_time_to_live(now, ago):
    done = {'conditions': [{'type': 'Complete', 'status': 'True', 'lastTransitionTime': ago(40)}]}
    assert jobs.plan({**job(ttlSecondsAfterFinished=100), 'status': done}, [], now).recheck_s == 60
    assert jobs.plan({**job(), 'status': done}, [pod('a', 'Succeeded')], now).release


async def test_an_indexed_job_runs_to_completion_and_is_deleted_after_its_time(admin, agent, controllers, until):
    agent.finish = lambda p: 'Succeeded' if 'job' in p['metadata']['labels'] else None
    await controllers('job', 'gc')
    made = job(completions=5, parallelism=2, completionMode='Indexed', manualSelector=True)
    del made['metadata']['uid']
    await admin.create(JOBS, made)

    async def complete() -> bool:
        return condition_is(await admin.get(JOBS, 'j', 'default'), 'Complete')

    await until(complete)
    held = await admin.get(JOBS, 'j', 'default')
    assert (held['status']['succeeded'], held['status']['completedIndexes']) == (5, '0-4')
    pods = (await admin.list(PODS, 'default')).items
    assert len(pods) == 5
    assert not any(p['metadata'].get('finalizers') for p in pods)
    env = pods[0]['spec']['containers'][0]['env'][0]
    assert env['name'] == 'JOB_COMPLETION_INDEX'
    await admin.patch(JOBS, 'j', {'spec': {'ttlSecondsAfterFinished': 0}}, 'default')

    async def gone() -> bool:
        return not (await admin.list(JOBS, 'default')).items and not (await admin.list(PODS, 'default')).items

    await until(gone)


async def test_pods_that_a_job_left_behind_can_be_deleted(admin, agent, controllers, until):
    await controllers('job', 'job-orphans', 'gc')
    made = job(parallelism=2, completions=2, manualSelector=True)
    del made['metadata']['uid']
    await admin.create(JOBS, made)

    async def pods() -> list[dict]:
        return (await admin.list(PODS, 'default')).items

    async def two() -> bool:
        return len(await pods()) == 2

    async def free() -> bool:
        return not any(p['metadata'].get('ownerReferences') or p['metadata'].get('finalizers') for p in await pods())

    async def gone() -> bool:
        return not await pods()

    await until(two)
    await admin.delete(JOBS, 'j', 'default', propagation='Orphan')
    await until(free)
    assert await two(), 'they go on running'
    for left in await pods():
        await admin.delete(PODS, left['metadata']['name'], 'default')
    await until(gone)


async def test_a_job_counts_a_pod_that_it_adopted(admin, agent, controllers, until):
    made = job(manualSelector=True)
    del made['metadata']['uid']
    found = {
        'metadata': {'name': 'found', 'namespace': 'default', 'labels': {'job': 'j'}},
        'spec': {**made['spec']['template']['spec'], 'nodeName': 'node-1'},
    }
    await admin.create(PODS, {'apiVersion': 'v1', 'kind': 'Pod', **found})
    await controllers('job', 'job-orphans')
    await admin.create(JOBS, made)

    async def adopted() -> bool:
        return bool((await admin.get(PODS, 'found', 'default'))['metadata'].get('ownerReferences'))

    async def complete() -> bool:
        return condition_is(await admin.get(JOBS, 'j', 'default'), 'Complete')

    await until(adopted)
    await admin.patch(PODS, 'found', {'status': {'phase': 'Succeeded'}}, 'default', subresource='status')
    await until(complete)
    assert len((await admin.list(PODS, 'default')).items) == 1, 'its success was counted, so no other pod was needed'


def running_at(made: dict, index: int, **metadata) -> dict:
    held = new_pod(made, index)
    held['metadata'] |= {'uid': f'p{index}', **metadata}
    return {**held, 'status': {'phase': 'Running'}}


def test_an_indexed_job_that_shrinks_forgets_and_stops_the_indexes_it_lost(now):
    made = job(completionMode='Indexed', completions=2, parallelism=2) | {
        'status': {'completedIndexes': '1,3', 'succeeded': 2}
    }
    kept = running_at(made, 0)
    lost = running_at(made, 2)
    decided = jobs.plan(made, [kept, lost], now)
    assert accepted(made, decided)['status']['completedIndexes'] == '1'
    assert decided.delete == (lost,)


def test_a_terminating_pod_keeps_its_index_when_only_failed_pods_are_replaced(now):
    made = job(completionMode='Indexed', completions=2, parallelism=2, podReplacementPolicy='Failed')
    assert jobs.plan(made, [running_at(made, 0, deletionTimestamp='2026-01-01T00:00:00Z')], now).create == (1,)


def test_a_job_that_met_its_success_criteria_does_not_fail_at_its_deadline(now):
    met = {'startTime': '2020-01-01T00:00:00Z', 'conditions': [{'type': 'SuccessCriteriaMet', 'status': 'True'}]}
    made = job(activeDeadlineSeconds=1) | {'status': met}
    assert condition_is(accepted(made, jobs.plan(made, [], now)), 'Complete')


def test_a_job_with_zero_completions_completes_at_once(now):
    made = job(completions=0)
    assert condition_is(accepted(made, jobs.plan(made, [], now)), 'Complete')


async def test_the_time_to_live_also_ends_a_job_of_another_controller(admin, controllers, until, now):
    made = job(manualSelector=True, managedBy='example.com/queue', ttlSecondsAfterFinished=0, completions=0)
    await admin.create(JOBS, made)
    status = jobs.plan(made, [], now.replace(year=2020)).status
    await admin.patch(JOBS, 'j', {'status': status}, 'default', subresource='status')
    await controllers('job')

    async def expired() -> bool:
        return 'deletionTimestamp' in (await admin.get(JOBS, 'j', 'default'))['metadata']

    await until(expired)
