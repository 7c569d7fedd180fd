"""Removes the tracking finalizer from pods that no Job will count any more.

These are pods that were left behind (`--cascade=orphan`), whose Job is gone, or that a Job has released. A deleted pod
would otherwise stay for ever, and so would its namespace.
Source: pkg/controller/job/job_controller.go (syncOrphanPod).
"""

from collections.abc import Iterable

from kclient.confirm import read
from kclient.errors import NotFound
from kclient.retry import change
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.job.plan import FINALIZER, tracked
from kcontrol.kinds import JOBS
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj, controller_of, key_of, namespace_of, uid_of


def without_finalizer(pod: Obj) -> Obj | None:
    """The patch that removes the tracking finalizer; None when it is gone already."""
    if not tracked(pod):
        return None
    return {'metadata': {'finalizers': [f for f in pod['metadata']['finalizers'] if f != FINALIZER] or None}}


async def release(c: Ctx, pod: Obj) -> None:
    """Remove the counting finalizer, unless the pod got another controller in the meantime."""
    owner = controller_of(pod)
    try:
        await change(
            c.client, PODS, pod, lambda seen: without_finalizer(seen) if controller_of(seen) == owner else None
        )
    except NotFound:
        return


def suspects(c: Ctx, _: Obj | None, pod: Obj | None) -> Iterable[str]:
    """The pod's key, if it has the tracking finalizer but the cache has no Job that would count it."""
    return (key_of(pod),) if pod is not None and tracked(pod) and _job_of(c, pod) is None else ()


def left_behind(c: Ctx, old: Obj | None, job: Obj | None) -> Iterable[str]:
    """Pods of a Job that was deleted."""
    return [key_of(p) for p in c.owned(PODS, old) if tracked(p)] if old is not None and job is None else ()


def _job_of(c: Ctx, pod: Obj) -> Obj | None:
    owner = controller_of(pod)
    job = c.get(JOBS, f'{namespace_of(pod)}/{owner["name"]}') if owner is not None else None
    return job if job is not None and owner is not None and uid_of(job) == owner['uid'] else None


@controller('job-orphans', primary=PODS, watches=[Watching(JOBS, left_behind)], concerns=suspects)
async def reconcile(c: Ctx, key: str) -> Result | None:
    pod = c.get(PODS, key)
    if pod is not None and tracked(pod) and not await _has_owner(c, pod):
        await release(c, pod)
    return None


async def _has_owner(c: Ctx, pod: Obj) -> bool:
    """Whether a Job, or a controller of another kind, owns the pod. The cache of Jobs may be behind."""
    owner = controller_of(pod)
    if owner is None:
        return False
    if (owner.get('apiVersion'), owner.get('kind')) != (JOBS.api_version, JOBS.kind):
        return True
    job = await read(c.client, JOBS, str(owner['name']), namespace_of(pod))
    return job is not None and uid_of(job) == str(owner['uid'])
