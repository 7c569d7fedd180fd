"""The CronJob controller."""

from kclient.confirm import confirm_version, read
from kclient.errors import AlreadyExists, ApiError, Conflict, Forbidden, NotFound
from kcontrol.controller import Ctx, Result, controller
from kcontrol.controllers.cronjob.plan import SCHEDULED_AT, missing_jobs, plan, with_active
from kcontrol.figures import CRONJOB_SKEW_S
from kcontrol.kinds import CRONJOBS, JOBS
from kcore.meta.objects import Obj, annotations_of, controller_of, name_of, namespace_of, uid_of
from kcore.meta.times import format_time, parse_time

CATCH_UP_S = 5.0
"""A fallback delay until the next pass. The event that shows our own write usually starts it much earlier."""


@controller('cronjob', primary=CRONJOBS, owns=[JOBS], workers=5)
async def reconcile(c: Ctx, key: str) -> Result | None:
    cron = c.get(CRONJOBS, key)
    if cron is None:
        return None
    if not c.caught_up(key, JOBS):
        return Result(CATCH_UP_S)
    jobs = c.owned(JOBS, cron)
    named = [await read(c.client, JOBS, name, namespace_of(cron)) for name in missing_jobs(cron, jobs)]
    step = plan(cron, jobs, c.now(), [job for job in named if job is not None])
    if step.create is not None or step.delete or step.stop:
        await confirm_version(c.client, CRONJOBS, cron)
    for kind, reason, message in step.notes:
        c.event(cron, 'Normal' if kind == 'Normal' else 'Warning', reason, message)
    if step.create is None:  # before the deletions, which leave the status as the only record of a run
        await c.patch_status(CRONJOBS, cron, step.status)
    for job in (*step.delete, *step.stop):
        await _delete(c, cron, job)
    made = await _create(c, cron, step.create, key) if step.create is not None else None
    if made is not None:
        due = parse_time(annotations_of(made).get(SCHEDULED_AT) or format_time(c.now()))
        c.figures.observe(CRONJOB_SKEW_S, max(0.0, (c.now() - due).total_seconds()))
        await c.patch_status(CRONJOBS, cron, with_active(step.status, made))
    return Result(step.recheck_s) if step.recheck_s is not None else None


async def _create(c: Ctx, cron: Obj, job: Obj, key: str) -> Obj | None:
    """Create the Job, or find it if an earlier pass did.

    Returns None if its name is taken or the namespace is terminating.
    """
    try:
        made = await c.create(JOBS, job, owner=key)
    except AlreadyExists:
        there = await c.client.get(JOBS, name_of(job), namespace_of(job))
        owner = controller_of(there)
        return there if owner is not None and owner.get('uid') == uid_of(cron) else None
    except Forbidden as e:
        if e.has_cause('NamespaceTerminating'):
            return None
        c.event(cron, 'Warning', 'FailedCreate', f'Error creating job: {e}')
        raise
    except ApiError as e:
        c.event(cron, 'Warning', 'FailedCreate', f'Error creating job: {e}')
        raise
    c.event(cron, 'Normal', 'SuccessfulCreate', f'Created job {name_of(made)}')
    return made


async def _delete(c: Ctx, cron: Obj, job: Obj) -> None:
    try:
        await c.delete(JOBS, job, propagation='Background')
    except NotFound:
        return
    except Conflict:
        raise  # the Job may still run, so its replacement must wait for the next pass
    except ApiError as e:
        c.event(cron, 'Warning', 'FailedDelete', f'Deleted job: {e}')
        raise
    c.event(cron, 'Normal', 'SuccessfulDelete', f'Deleted job {name_of(job)}')
