"""The ReplicaSet controller: adopt and release pods, create or delete the difference, and write the status.

The decisions are pure functions in `plan.py`. Upstream's counterpart is syncReplicaSet in pkg/controller/replicaset.
"""

from collections.abc import Iterator

from kcontrol.adoption import adopt_and_release
from kcontrol.claim import plan_claim
from kcontrol.controller import Ctx, Result, controller
from kcontrol.controllers.replicaset.plan import plan_replicas, plan_status, pod_from_template
from kcontrol.pods import PodWritesFailed, create_pods, delete_pods
from kcore.meta.gvk import PODS, REPLICASETS, Resource
from kcore.meta.objects import Obj, controller_of, is_pod_finished, namespace_of, owner_ref

CATCH_UP_S = 5.0
"""The requeue delay while expectations are unmet. The event of our own write usually requeues the key much earlier."""


@controller('replicaset', primary=REPLICASETS, owns=[PODS], workers=16)
async def reconcile(c: Ctx, key: str) -> Result | None:
    return await reconcile_replicas(c, key, REPLICASETS)


async def reconcile_replicas(c: Ctx, key: str, resource: Resource) -> Result | None:
    """Reconcile a ReplicaSet or a ReplicationController."""
    rs = c.get(resource, key)
    if rs is None:
        return None
    if not c.caught_up(key, PODS):  # expectations: the cache lacks pods that we have created or deleted
        return Result(CATCH_UP_S)
    namespace = namespace_of(rs)
    candidates = [pod for pod in (*c.owned(PODS, rs), *c.orphans(PODS, namespace)) if not is_pod_finished(pod)]
    pods = await adopt_and_release(c, plan_claim(rs, candidates), rs, resource, PODS)
    plan = plan_replicas(rs, pods, _related_pods(c, rs, resource), c.now())
    c.pace(key, len(candidates) + plan.create)  # rate-limits the syncs of a large ReplicaSet
    failed: PodWritesFailed | None = None
    try:
        if plan.create:
            pod = pod_from_template(rs, owner_ref(rs, resource), rs['spec']['template'])
            await create_pods(c, rs, [pod] * plan.create)
        await delete_pods(c, resource, rs, plan.delete)
    except PodWritesFailed as e:
        failed = e
    # The status counts the pods from before the writes. The events of those writes cause the next sync.
    failure = (failed.reason, str(failed)) if failed is not None else None
    counts_terminating = resource == REPLICASETS and c.gates.is_enabled('DeploymentReplicaSetTerminatingReplicas')
    await c.patch_status(resource, rs, plan_status(rs, pods, failure, c.now(), counts_terminating=counts_terminating))
    if failed is not None:
        raise failed.cause
    return Result(plan.recheck_s) if plan.recheck_s is not None else None


def _related_pods(c: Ctx, rs: Obj, resource: Resource) -> Iterator[Obj]:
    """The pods of all ReplicaSets of the same Deployment. A scale-down spreads them over the nodes together."""
    ref = controller_of(rs)
    for member in c.informer(resource).store.by_index('controller', str(ref['uid'])) if ref else (rs,):
        yield from c.owned(PODS, member)
