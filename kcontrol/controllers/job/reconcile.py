"""The Job controller: carry out one pass of the plan; delete finished Jobs whose time to live is over."""

from collections.abc import Mapping, Sequence
from datetime import datetime
from types import MappingProxyType

from kclient.confirm import confirm_version
from kcontrol.adoption import adopt_and_release
from kcontrol.claim import plan_claim
from kcontrol.controller import Ctx, Result, controller
from kcontrol.controllers.job.backoff import ended_at, last_success
from kcontrol.controllers.job.indexes import INDEX
from kcontrol.controllers.job.orphans import release
from kcontrol.controllers.job.plan import FINALIZER, JobPlan, failed, finished, plan, tracked, ttl_left_s
from kcontrol.controllers.replicaset.plan import pod_from_template
from kcontrol.figures import (
    JOB_PODS_CREATED,
    JOB_PODS_FINISHED,
    JOB_SYNC_S,
    JOB_SYNCS,
    JOBS_FINISHED,
    TTL_DELETION_S,
)
from kcontrol.kinds import JOBS
from kcontrol.pods import PodWritesFailed, create_pods, delete_pods
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, deleting, name_of, namespace_of, owner_ref, status_of, uid_of
from kcore.meta.times import parse_time

CATCH_UP_S = 5.0
"""A fallback delay until the next pass. The event that shows our own write usually starts it much earlier."""
OURS = 'kubernetes.io/job-controller'
GENERATED_PREFIX_MAX = 58
"""The longest `generateName` of an indexed Job's pod. The server cuts a longer one, which would lose the index."""


@controller('job', primary=JOBS, owns=[PODS], workers=5)
async def reconcile(c: Ctx, key: str) -> Result | None:
    job = c.get(JOBS, key)
    if job is None:
        c.state.get('lost', {}).pop(key, None)
        return None
    if job['spec'].get('managedBy') not in (None, OURS):
        return await _expire(c, job)
    began = c.env.clock.monotonic()
    mode = str(job['spec'].get('completionMode') or 'NonIndexed')
    result = 'error'
    try:
        outcome = await _sync(c, key, job)
        result = 'success'
    finally:
        c.figures.count(JOB_SYNCS, mode, result, 'reconciling')
        c.figures.observe(JOB_SYNC_S, c.env.clock.monotonic() - began, mode, result, 'reconciling')
    return outcome


async def _sync(c: Ctx, key: str, job: Obj) -> Result | None:
    if not c.caught_up(key, PODS):
        return Result(CATCH_UP_S)
    candidates = [*c.owned(PODS, job), *c.orphans(PODS, namespace_of(job))]
    pods = await adopt_and_release(c, plan_claim(job, candidates), job, JOBS, PODS, finalizer=FINALIZER)
    c.pace(key, len(candidates), weight=2)
    step = plan(job, pods, c.now(), _lost(c, key, job, pods), c.gates)
    recheck_s = step.recheck_s if finished(job) is None else _ttl_left_s(c, job)
    if finished(job) is not None and recheck_s is not None and recheck_s <= 0:
        return await _expire(c, job)
    # The uids of ended pods must be in the status before their finalizers go.
    is_confirmed = await c.patch_status(JOBS, job, step.status)
    if not is_confirmed and (step.create or step.delete):
        await confirm_version(c.client, JOBS, job)
    _count(c, job, step.status)
    if step.note is not None:
        kind, reason, message = step.note
        c.event(job, 'Normal' if kind == 'Normal' else 'Warning', reason, message)
    for pod in [*step.release, *(p for p in step.delete if tracked(p))]:
        await release(c, pod)
    try:
        await delete_pods(c, JOBS, job, step.delete, is_final=True)  # without the finalizer, they count no more
        if step.create:
            await _create(c, job, step)
    except PodWritesFailed as e:
        raise e.cause from e
    return Result(recheck_s) if recheck_s is not None else None


def _lost(c: Ctx, key: str, job: Obj, pods: Sequence[Obj]) -> list[datetime]:
    """The failure times of the Job's deleted pods since its last success.

    They are kept in memory, since the pods are gone.
    """
    memory: dict[str, dict[tuple[str, str], datetime]] = c.state.setdefault('lost', {})
    deleted = (p for p in pods if deleting(p) and tracked(p) and failed(job, p))
    # The API server stamps a deletion. If its clock is ahead, the back-off would last until ours gets there.
    lost = {(uid_of(job), uid_of(p)): min(ended_at(p), c.now()) for p in deleted}
    lost = lost | memory.pop(key, {})
    if lost:
        success = last_success(pods)
        memory[key] = {ids: at for ids, at in lost.items() if ids[0] == uid_of(job) and not (success and at <= success)}
    return [*memory.get(key, {}).values()]


def _ttl_left_s(c: Ctx, job: Obj) -> float | None:
    left_s = ttl_left_s(job, c.now())
    if left_s is None:
        return None
    return c.deadlines.left_s(job['metadata']['uid'], parse_time((finished(job) or {})['lastTransitionTime']), left_s)


async def _expire(c: Ctx, job: Obj) -> Result | None:
    """Delete a finished Job when its time to live is over, whichever controller ran it."""
    left_s = _ttl_left_s(c, job)
    if left_s is None or deleting(job):
        return None
    if left_s > 0:
        return Result(left_s)
    await c.delete(JOBS, job, propagation='Foreground')
    c.figures.observe(TTL_DELETION_S, -left_s)
    return None


async def _create(c: Ctx, job: Obj, step: JobPlan) -> None:
    """Create the pods of a pass, and count them in the metrics. Raises PodWritesFailed."""
    reason = _why_now(job, step.status)
    made = 0
    try:
        made = len(await create_pods(c, job, [new_pod(job, index, step.annotations) for index in step.create]))
    except PodWritesFailed as e:
        made = e.done
        c.figures.count(JOB_PODS_CREATED, reason, 'failed', by=len(step.create) - made)
        raise
    finally:
        c.figures.count(JOB_PODS_CREATED, reason, 'succeeded', by=made)


def _why_now(job: Obj, status: Obj) -> str:
    """The metric label that says whether new pods are the Job's first or replace failed ones."""
    if job['spec'].get('podReplacementPolicy') == 'Failed':
        return 'recreate_failed' if status.get('failed') else 'new'
    return 'recreate_terminating_or_failed' if status.get('failed') or status.get('terminating') else 'new'


def _count(c: Ctx, job: Obj, status: Obj) -> None:
    """Update the metrics with what is new in the Job's status."""
    mode = str(job['spec'].get('completionMode') or 'NonIndexed')
    before = status_of(job)
    for result in ('succeeded', 'failed'):
        more = int(status.get(result) or 0) - int(before.get(result) or 0)
        if more > 0:
            c.figures.count(JOB_PODS_FINISHED, mode, result, by=more)
    over = finished({**job, 'status': status})
    if over is not None and finished(job) is None:
        result = 'succeeded' if over['type'] == 'Complete' else 'failed'
        c.figures.count(JOBS_FINISHED, mode, result, str(over.get('reason') or ''))


def new_pod(job: Obj, index: int | None, annotations: Mapping[int, dict[str, str]] = MappingProxyType({})) -> Obj:
    """A pod of the Job, held by the counting finalizer; with an index also its name, hostname and environment."""
    pod = pod_from_template(job, owner_ref(job, JOBS), job['spec']['template'])
    meta = pod['metadata']
    meta['finalizers'] = sorted({*meta.get('finalizers', ()), FINALIZER})
    if index is None:
        return pod
    meta['generateName'] = name_of(job)[: GENERATED_PREFIX_MAX - len(f'-{index}-')] + f'-{index}-'
    meta['annotations'] = {**meta.get('annotations', {}), INDEX: str(index), **annotations.get(index, {})}
    meta['labels'] = {**meta.get('labels', {}), INDEX: str(index)}
    spec = {**pod['spec'], 'hostname': f'{name_of(job)}-{index}'}
    for field in ('initContainers', 'containers'):
        if spec.get(field):
            spec[field] = [_with_index(container) for container in spec[field]]
    return {**pod, 'spec': spec}


def _with_index(container: Obj) -> Obj:
    held = container.get('env') or []
    if any(e.get('name') == 'JOB_COMPLETION_INDEX' for e in held):
        return container
    source = {'fieldRef': {'fieldPath': f"metadata.labels['{INDEX}']"}}
    return {**container, 'env': [*held, {'name': 'JOB_COMPLETION_INDEX', 'valueFrom': source}]}
