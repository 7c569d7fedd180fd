"""Two features of a Job together, as Kubernetes' documentation of Jobs describes them."""

import asyncio

import pytest

from kcontrol.controllers.job.indexes import index_of
from kcontrol.kinds import JOBS
from kcore.meta.gvk import PODS
from kcore.meta.objects import deleting, get_condition, is_pod_finished, name_of
from kcore.meta.times import format_time
from tests.support.kcontrol.user import play
from tests.support.kcontrol.workloads import template


def on_exit(code: int, action: str) -> dict:
    return {'podFailurePolicy': {'rules': [{'action': action, 'onExitCodes': {'operator': 'In', 'values': [code]}}]}}


NO_RETRY = {'backoffLimit': 0}
PER_INDEX = {'backoffLimitPerIndex': 0}
FIRST_DECIDES = {'successPolicy': {'rules': [{'succeededIndexes': '0'}]}}
DEADLINE = {'activeDeadlineSeconds': 30}
PATIENT = {'podReplacementPolicy': 'Failed'}
ZERO_TTL = {'ttlSecondsAfterFinished': 0}

PAIRS = [
    # The spec of an Indexed Job of two pods, what happens, and then its end or the indexes of its active pods.
    (DEADLINE, 'suspend, wait 40, resume, wait 20', [0, 1]),
    (DEADLINE | {'parallelism': 0}, 'wait 30', 'DeadlineExceeded'),
    ({'activeDeadlineSeconds': 6}, 'exit 0=1, wait 5', 'DeadlineExceeded'),  # within the back-off
    ({'activeDeadlineSeconds': 6, 'backoffLimitPerIndex': 1}, 'exit 0=1, wait 5', 'DeadlineExceeded'),
    (PER_INDEX, 'suspend, exit 0=143 1=143, resume', [0, 1]),
    (PER_INDEX | {'completions': 3}, 'exit 0=1 1=0, suspend, resume', [2]),
    (PATIENT, 'suspend, resume, exit 1=143', [1]),
    (PATIENT | NO_RETRY, 'delete 0, wait 20', [1]),
    (PATIENT | NO_RETRY, 'delete 0, exit 0=0 1=0', 'CompletionsReached'),
    (NO_RETRY, 'delete 0', 'BackoffLimitExceeded'),
    (on_exit(3, 'Ignore') | NO_RETRY, 'exit 0=3, wait 10', [0, 1]),
    (on_exit(3, 'Ignore') | PER_INDEX, 'exit 0=3 1=1, wait 10', [0]),
    (on_exit(3, 'FailIndex') | {'backoffLimitPerIndex': 5}, 'exit 0=3 1=1, wait 10', [1]),
    (PER_INDEX | NO_RETRY, 'exit 0=1', 'BackoffLimitExceeded'),
    # A Job that meets its success policy and a policy of failure at once has failed.
    (FIRST_DECIDES | NO_RETRY, 'exit 0=0 1=1', 'BackoffLimitExceeded'),
    (FIRST_DECIDES | on_exit(3, 'FailJob'), 'exit 0=0 1=3', 'PodFailurePolicy'),
    (FIRST_DECIDES | PER_INDEX, 'exit 0=0 1=1', 'FailedIndexes'),
    (FIRST_DECIDES | PER_INDEX | {'completions': 3}, 'exit 0=0 1=1', 'SuccessPolicy'),
    (FIRST_DECIDES | on_exit(3, 'FailJob'), 'exit 0=0, exit 1=3', 'SuccessPolicy'),
    # The time to live begins when the last pod has stopped.
    (ZERO_TTL | DEADLINE, 'wait 35', 'DeadlineExceeded'),
    (ZERO_TTL | DEADLINE, 'wait 35, exit 0=143 1=143', 'deleted'),
]  # fmt: skip


async def unfinished_pods(user) -> list[dict]:
    return [pod for pod in (await user.api.list(PODS, 'default')).items if not is_pod_finished(pod)]


async def end_pod(user, pod, code: int) -> None:
    ended = {'exitCode': code, 'finishedAt': format_time(user.plane.env.clock.wall())}
    container = {'name': 'c', 'image': 'x', 'state': {'terminated': ended}}
    status = {'phase': 'Failed' if code else 'Succeeded', 'containerStatuses': [container]}
    await user.api.patch(PODS, name_of(pod), {'status': status}, 'default', subresource='status')


async def happen(user, event: str) -> None:
    pods = {index_of(pod): pod for pod in await unfinished_pods(user)}
    match event.split():
        case ['wait', seconds]:
            await asyncio.sleep(int(seconds))
        case ['delete', index]:
            await user.delete(PODS, name_of(pods[int(index)]))
        case ['exit', *exits]:
            with user.hold(PODS):  # so that the controller sees them together
                for index, code in (map(int, one.split('=')) for one in exits):
                    await end_pod(user, pods[index], code)
            await asyncio.sleep(1)
        case ['suspend' | 'resume' as verb]:
            await user.patch(JOBS, 'j', spec={'suspend': verb == 'suspend'})
        case _:
            raise ValueError(event)


async def outcome(user) -> str | list[int]:
    if not await user.has(JOBS, 'j'):
        return 'deleted'
    job = await user.get(JOBS, 'j')
    end = get_condition(job, 'FailureTarget') or get_condition(job, 'SuccessCriteriaMet')
    return end['reason'] if end else sorted(index_of(pod) for pod in await unfinished_pods(user) if not deleting(pod))


async def start_job(user, spec: dict) -> None:
    # No agent runs, so a deleted pod is terminating until it exits.
    pods = template('a', restartPolicy='Never', nodeName='n')
    base = {'completionMode': 'Indexed', 'completions': 2, 'parallelism': 2, 'template': pods}
    await user.make(JOBS, 'j', spec=base | spec)


async def outcome_after(user, events: str) -> str | list[int]:
    for event in events.split(', '):
        await happen(user, event)
    return await outcome(user)


@pytest.mark.parametrize(
    ('spec', 'events', 'expected'), PAIRS, ids=[f'{"+".join(spec)}: {events}' for spec, events, _ in PAIRS]
)
def test_two_features_of_a_job_hold_together(spec, events, expected):
    @play('job')
    async def _(user):
        await start_job(user, spec)
        assert await outcome_after(user, events) == expected


@pytest.mark.parametrize('release', ['1.34', '1.36'])  # in the later one, a suspension clears the start time
def test_a_deadline_rests_during_a_suspension_and_then_begins_again(release):
    @play('job', kubernetes=release)
    async def _(user):
        await start_job(user, DEADLINE)
        assert await outcome_after(user, 'wait 15, suspend, resume, wait 20') == [0, 1]
        assert await outcome_after(user, 'suspend, wait 20, exit 0=143') == []
