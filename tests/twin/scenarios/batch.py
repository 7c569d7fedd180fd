"""Jobs and CronJobs."""

from datetime import timedelta
from typing import Any

from kcore.meta.objects import Obj, name_of
from kcore.meta.times import format_time
from tests.twin.scenarios.cluster import owned_by
from tests.twin.scenarios.play import Play, scenario

JOB = 'Job/work'
CRON = 'CronJob/tick'


def job_spec(p: Play, image: str, restart: str = 'Never', **spec: Any) -> Obj:
    return {'template': {'spec': p.pod_spec(image, restartPolicy=restart)}, **spec}


async def job(p: Play, image: str, **spec: Any) -> None:
    await p.create(JOB, job_spec(p, image, **spec))


async def indexed(p: Play, image: str, **spec: Any) -> None:
    await job(p, image, completionMode='Indexed', completions=3, parallelism=3, **spec)


def on_exit(code: int, action: str) -> Obj:
    return {'rules': [{'action': action, 'onExitCodes': {'operator': 'In', 'values': [code]}}]}


@scenario()
async def job_completes(p: Play) -> None:
    await job(p, 'exit:0', completions=3, parallelism=2)
    await p.condition(JOB, 'Complete')


@scenario()
async def job_works_off_a_queue(p: Play) -> None:
    await job(p, 'app', parallelism=2)
    first, second = await p.running(2)
    await p.status(JOB, ready=2)
    await p.look()
    await p.kubelet.report(first, exit_code=0)
    await p.status(JOB, succeeded=1)
    await p.look()
    await p.kubelet.report(second, exit_code=0)
    await p.condition(JOB, 'Complete')


@scenario()
async def job_completes_its_indexes(p: Play) -> None:
    await indexed(p, 'exit:0,run,0')
    await p.status(JOB, completedIndexes='0,2', ready=1)
    await p.look()
    await p.kubelet.report((await p.count('Pod', 1, 'work-1'))[0], exit_code=0)
    await p.condition(JOB, 'Complete')


@scenario(slow=True)
async def job_backs_off_and_fails(p: Play) -> None:
    await job(p, 'exit:1', backoffLimit=1)
    await p.condition(JOB, 'Failed')


@scenario()
async def job_fails_by_restarts(p: Play) -> None:
    await job(p, 'app', restart='OnFailure', backoffLimit=2)
    await p.kubelet.report((await p.running(1))[0], restarts=2)
    await p.condition(JOB, 'Failed')


@scenario()
async def job_misses_its_deadline(p: Play) -> None:
    await job(p, 'app', activeDeadlineSeconds=4)
    await p.condition(JOB, 'Failed')


@scenario()
async def job_fails_by_its_policy(p: Play) -> None:
    await job(p, 'app', parallelism=2, completions=2, podFailurePolicy=on_exit(42, 'FailJob'))
    await p.kubelet.report((await p.running(2))[0], exit_code=42)
    await p.condition(JOB, 'Failed')


@scenario(slow=True)
async def job_ignores_a_failure_by_its_policy(p: Play) -> None:
    await job(p, 'app', backoffLimit=0, podFailurePolicy=on_exit(3, 'Ignore'))
    await p.kubelet.report((await p.running(1))[0], exit_code=3)
    await p.count('Pod', 2)
    await p.status(JOB, ready=1)


@scenario(slow=True)
async def job_retries_each_index(p: Play) -> None:
    await indexed(p, 'exit:0,1,42', backoffLimitPerIndex=1, podFailurePolicy=on_exit(42, 'FailIndex'))
    await p.condition(JOB, 'Failed')


@scenario()
async def job_has_too_many_failed_indexes(p: Play) -> None:
    await indexed(p, 'exit:1,1,run', backoffLimitPerIndex=0, maxFailedIndexes=1)
    await p.condition(JOB, 'Failed')


@scenario()
async def job_succeeds_by_its_policy(p: Play) -> None:
    await indexed(p, 'app', successPolicy={'rules': [{'succeededIndexes': '0'}]})
    await p.kubelet.report((await p.running(3))[0], exit_code=0)
    await p.condition(JOB, 'Complete')


@scenario()
async def job_is_suspended_and_resumed(p: Play) -> None:
    await job(p, 'app', suspend=True)
    await p.condition(JOB, 'Suspended')
    await p.look()
    await p.patch(JOB, spec={'suspend': False})
    await p.status(JOB, ready=1)
    await p.look()
    await p.patch(JOB, spec={'suspend': True})
    await p.count('Pod', 0)
    await p.status(JOB, terminating=0)


@scenario()
async def job_scales_down(p: Play) -> None:
    await indexed(p, 'app')
    await p.running(3)
    await p.patch(JOB, spec={'parallelism': 1, 'completions': 1})
    await p.count('Pod', 1)
    await p.status(JOB, terminating=0)


@scenario()
async def job_waits_for_a_terminating_pod(p: Play) -> None:
    await job(p, 'lingering', podReplacementPolicy='Failed')
    await p.delete(f'Pod/{name_of((await p.running(1, "lingering"))[0])}')
    await p.status(JOB, terminating=1)


@scenario(slow=True)
async def job_replaces_a_deleted_pod(p: Play) -> None:
    await job(p, 'app')
    (pod,) = await p.running(1)
    deleted = p.now()
    await p.delete(f'Pod/{name_of(pod)}')
    await p.status(JOB, failed=1, ready=1)
    p.note('backed off', p.now() - deleted > timedelta(seconds=8))


@scenario()
async def job_expires(p: Play) -> None:
    await job(p, 'exit:0', ttlSecondsAfterFinished=1)
    await p.event('SuccessfulCreate')
    await p.gone(JOB)


@scenario()
async def job_orphans_its_pods(p: Play) -> None:
    await job(p, 'app')
    await p.running(1)
    await p.delete(JOB, 'Orphan')
    await p.until('no finalizer', lambda: not p.all('Pod')[0]['metadata'].get('finalizers'))


@scenario()
async def job_is_left_to_another_controller(p: Play) -> None:
    await job(p, 'app', managedBy='example.com/queue')


@scenario()
async def job_with_a_long_name_keeps_its_indexes(p: Play) -> None:
    await p.create(f'Job/{"a" * 60}', job_spec(p, 'app', completionMode='Indexed', completions=1))
    await p.running(1)


@scenario()
async def job_waits_for_its_account(p: Play) -> None:
    await p.create(JOB, {'template': {'spec': p.pod_spec(restartPolicy='Never', serviceAccountName='missing')}})
    await p.event('FailedCreate')


async def cron(p: Play, image: str, **spec: Any) -> None:
    """Create a CronJob that is suspended, and was last scheduled a week ago."""
    template = {'metadata': {'labels': {'from': 'cron'}}, 'spec': job_spec(p, image, backoffLimit=0)}
    await p.create(CRON, {'schedule': '@yearly', 'suspend': True, 'jobTemplate': template, **spec})
    week_ago = p.now() - timedelta(days=7)
    await p.patch(CRON, 'status', status={'lastScheduleTime': format_time(week_ago)})


async def make_due(p: Play, days_ago: int) -> None:
    """Make the CronJob due. A missed time starts a Job at once, so no scenario waits for the next minute."""
    day = p.now() - timedelta(days=days_ago)
    await p.patch(CRON, spec={'schedule': f'0 0 {day.day} {day.month} *', 'suspend': True})
    await p.patch(CRON, spec={'suspend': False})


@scenario()
async def cron_job_keeps_a_history(p: Play) -> None:
    await cron(p, 'app', successfulJobsHistoryLimit=1, timeZone='Asia/Kolkata')
    for days_ago in (4, 3):
        await make_due(p, days_ago)
        await p.kubelet.report((await p.running(1))[0], exit_code=0)
        await p.until('no active Job', lambda: not p.get(CRON)['status'].get('active'))
        await p.look()
    await p.count('Job', 1)


@scenario()
async def cron_job_forbids_a_second_job(p: Play) -> None:
    await cron(p, 'app', concurrencyPolicy='Forbid')
    await make_due(p, 4)
    await p.running(1)
    await make_due(p, 3)
    await p.event('JobAlreadyActive')


@scenario()
async def cron_job_replaces_its_job(p: Play) -> None:
    await cron(p, 'app', concurrencyPolicy='Replace')
    await make_due(p, 4)
    (old,) = await p.running(1)
    await make_due(p, 3)
    await p.gone(f'Pod/{name_of(old)}')
    await p.running(1)


@scenario()
async def cron_job_sees_a_failed_and_a_missing_job(p: Play) -> None:
    await cron(p, 'app')
    await make_due(p, 4)
    await p.kubelet.report((await p.running(1))[0], exit_code=1)
    await p.event('SawCompletedJob')
    await make_due(p, 3)
    await p.running(1)
    await p.look()
    await p.delete(f'Job/{name_of(p.all("Job")[-1])}')
    await p.event('MissingJob')


@scenario()
async def cron_job_is_past_its_starting_deadline(p: Play) -> None:
    await cron(p, 'app', startingDeadlineSeconds=60)
    await make_due(p, 3)


@scenario()
async def cron_job_does_not_count_a_job_made_by_hand(p: Play) -> None:
    await cron(p, 'app', concurrencyPolicy='Forbid')
    await p.until('the CronJob', lambda: p.get(CRON))
    await p.create('Job/by-hand', job_spec(p, 'app'), meta=owned_by(p.get(CRON), controller=True))
    await p.running(1)
    await make_due(p, 3)
    await p.running(2)
