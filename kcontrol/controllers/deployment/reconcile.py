"""The Deployment controller: claim ReplicaSets, carry out one step of the rollout, write the status."""

from collections.abc import Iterable
from dataclasses import replace

from kclient.confirm import confirm_spec
from kclient.errors import AlreadyExists, ApiError, NotFound
from kcontrol.adoption import adopt_and_release
from kcontrol.claim import plan_claim, selector_of
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.deployment import history, rollout
from kcontrol.controllers.deployment.plan import DeploymentPlan, DeploymentView, Scale, next_status, plan
from kcontrol.controllers.deployment.status import recheck_s, with_note
from kcore.meta.gvk import DEPLOYMENTS, PODS, REPLICASETS
from kcore.meta.objects import Obj, controller_of, is_pod_finished, name_of, namespace_of, status_of


def recreate_waits_for(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The Deployment of a pod that has ended, since a Recreate rollout may be waiting for that."""
    pod = new if new is not None else old
    if pod is None or (new is not None and not is_pod_finished(new)):
        return ()
    ref = controller_of(pod)
    rs = c.get(REPLICASETS, f'{namespace_of(pod)}/{ref["name"]}') if ref and ref.get('kind') == 'ReplicaSet' else None
    owner = controller_of(rs) if rs is not None else None
    return (f'{namespace_of(pod)}/{owner["name"]}',) if owner and owner.get('kind') == 'Deployment' else ()


@controller(
    'deployment', primary=DEPLOYMENTS, owns=[REPLICASETS], watches=[Watching(PODS, recreate_waits_for)], workers=5
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    d = c.get(DEPLOYMENTS, key)
    if d is None:
        return None
    if selector_of(d).empty:
        c.event(
            d, 'Warning', 'SelectingAll', 'This deployment is selecting all pods. A non-empty selector is required.'
        )
        return None
    candidates = [*c.owned(REPLICASETS, d), *c.orphans(REPLICASETS, namespace_of(d))]
    sets = await adopt_and_release(c, plan_claim(d, candidates), d, DEPLOYMENTS, REPLICASETS)
    view = DeploymentView(d, tuple(sets))
    view = DeploymentView(d, tuple(sets), _old_pods_left(c, view.old), c.gates)
    step = plan(view)
    d = await _write(c, view, step)
    if d is None:
        return None
    status = next_status(DeploymentView(d, view.sets, view.old_pods_left, c.gates), c.now(), step.note)
    await c.patch_status(DEPLOYMENTS, d, status)
    wait = recheck_s(d, status, c.now())
    return Result(wait) if wait is not None else None


def _old_pods_left(c: Ctx, old: Iterable[Obj]) -> bool:
    return any(not is_pod_finished(pod) for rs in old for pod in c.owned(PODS, rs))


async def _write(c: Ctx, view: DeploymentView, step: DeploymentPlan) -> Obj | None:
    """Make the writes of a plan. Returns the updated Deployment, or None if the pass must start over."""
    d = view.deployment
    if step.delete or any(scale.replicas < rollout.size(scale.rs) for scale in step.scale):
        await confirm_spec(c.client, DEPLOYMENTS, d)
    new = view.new
    updated = await c.patch(REPLICASETS, new, step.update_new) if new is not None and step.update_new else None
    if step.create is not None and not await _create(c, view, step.create):
        return None
    if step.revision is not None:
        # Through /status, because a change of annotations otherwise raises the generation.
        change = {'metadata': {'annotations': {history.REVISION: step.revision}}}
        d = await c.patch(DEPLOYMENTS, d, change, subresource='status')
    for scale in step.scale:
        # The write above gave the newest set a new version; the plan still holds the one before.
        fresh = updated is not None and name_of(updated) == name_of(scale.rs)
        await _scale(c, d, replace(scale, rs=updated) if fresh and updated is not None else scale)
    for rs in step.delete:
        try:
            await c.delete(REPLICASETS, rs)
        except NotFound:
            continue
    return d


async def _create(c: Ctx, view: DeploymentView, rs: Obj) -> bool:
    """Create the new ReplicaSet.

    Returns False if another object has the name; the collision count then grows, and the next pass takes another name.
    """
    d = view.deployment
    try:
        await c.client.create(REPLICASETS, rs)
    except AlreadyExists:
        held = await c.client.get(REPLICASETS, name_of(rs), namespace_of(rs))
        ref = controller_of(held)
        ours = ref is not None and ref.get('uid') == d['metadata']['uid']
        if ours and history.is_current(held, d):
            return True  # our own earlier write, which the cache does not show yet
        collisions = int(status_of(d).get('collisionCount') or 0) + 1
        await c.patch_status(DEPLOYMENTS, d, {**status_of(d), 'collisionCount': collisions})
        return False
    except ApiError as e:
        if not e.has_cause('NamespaceTerminating'):
            note = ('False', 'ReplicaSetCreateError', f'Failed to create new replica set "{name_of(rs)}": {e}')
            c.event(d, 'Warning', *note[1:])
            await c.patch_status(DEPLOYMENTS, d, with_note(d, note, c.now()))
        raise
    if rollout.size(rs):
        text = f'Scaled up replica set {name_of(rs)} from 0 to {rollout.size(rs)}'
        c.event(d, 'Normal', 'ScalingReplicaSet', text)
    return True


async def _scale(c: Ctx, d: Obj, scale: Scale) -> None:
    change: Obj = {'metadata': {'annotations': scale.annotations}}
    if scale.moves:
        change['spec'] = {'replicas': scale.replicas}
    await c.patch(REPLICASETS, scale.rs, change)
    if scale.moves:
        before = rollout.size(scale.rs)
        way = 'up' if scale.replicas > before else 'down'
        text = f'Scaled {way} replica set {name_of(scale.rs)} from {before} to {scale.replicas}'
        c.event(d, 'Normal', 'ScalingReplicaSet', text)
