"""The DaemonSet controller."""

import contextlib
from collections.abc import Iterable, Sequence

from kclient.confirm import confirm_spec
from kclient.errors import NotFound
from kcontrol.adoption import adopt_and_release
from kcontrol.claim import plan_claim, selector_of
from kcontrol.controller import PACED_CATCH_UP_S, Ctx, Result, Watching, controller
from kcontrol.controllers.daemonset.placement import fits, node_of, pod_for
from kcontrol.controllers.daemonset.plan import plan, plan_status
from kcontrol.history import forget_old, sync_revisions
from kcontrol.kinds import CONTROLLERREVISIONS, DAEMONSETS
from kcontrol.pods import PodWritesFailed, create_pods, delete_pods
from kcontrol.revisions import HASH_LABEL, data_of, hash_of, revision_has_data
from kcore.backoff import Backoff
from kcore.contracts.pace import KUBERNETES_PACE
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, deleting, key_of, labels_of, name_of, namespace_of, spec_of, status_of, uid_of

CATCH_UP_S = 5.0
"""A fallback delay until the next pass. The event that shows our own write usually starts it much earlier."""
FAILED_BASE_S = 1.0
"""The first pause before a node's failed pod is replaced."""
FAILED_CAP_S = 900.0
"""The longest pause before a node's failed pod is replaced.

It doubles, and resets after twice the cap.
"""


def all_sets(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Every DaemonSet, when a node came, went, or changed in what placement looks at."""
    if old is not None and new is not None and _placement(old) == _placement(new):
        return ()
    if c.config.pace == KUBERNETES_PACE:
        return (key_of(ds) for ds in c.list(DAEMONSETS) if new is not None and _needs_pod_change(c, ds, new))
    return (key_of(ds) for ds in c.list(DAEMONSETS))


def _needs_pod_change(c: Ctx, ds: Obj, node: Obj) -> bool:
    """Whether a pod has to come to the node, has to leave it, or may be misplaced. Upstream follows nothing else."""
    should_run, may_stay = fits(ds, node)
    if any(node_of(pod) == name_of(node) for pod in c.owned(PODS, ds)):
        return not may_stay or bool(status_of(ds).get('numberMisscheduled'))
    return should_run


def _placement(node: Obj) -> tuple[object, object]:
    return labels_of(node), spec_of(node).get('taints')


@controller(
    'daemonset', primary=DAEMONSETS, owns=[PODS, CONTROLLERREVISIONS], watches=[Watching(NODES, all_sets)], workers=2
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    ds = c.get(DAEMONSETS, key)
    if ds is None or deleting(ds):
        return None
    if selector_of(ds).empty:
        c.event(
            ds, 'Warning', 'SelectingAll', 'This daemon set is selecting all pods. A non-empty selector is required.'
        )
        return None
    if not c.caught_up(key, PODS):
        return Result(PACED_CATCH_UP_S if c.config.pace == KUBERNETES_PACE else CATCH_UP_S)
    found = await sync_revisions(c, ds, DAEMONSETS)
    if found is None:
        return Result(0)
    revisions, newest = found
    candidates = [*c.owned(PODS, ds), *c.orphans(PODS, namespace_of(ds))]
    pods = await adopt_and_release(c, plan_claim(ds, candidates), ds, DAEMONSETS, PODS)
    template = data_of(ds)
    duplicates = [r for r in revisions if r is not newest and not deleting(r) and revision_has_data(r, template)]
    if duplicates:
        await _merge_revisions(c, ds, newest, duplicates, pods)
        return Result(CATCH_UP_S)
    nodes = c.list(NODES)
    mark = hash_of(newest)
    c.pace(key, len(nodes) + len(candidates))
    step = plan(ds, nodes, pods, mark, c.now())
    due, wait = _paced(c, ds, step.failed)
    for pod in (p for p in step.delete if status_of(p).get('phase') == 'Succeeded'):
        text = f'Found succeeded daemon pod {key_of(pod)} on node {node_of(pod)}, will try to delete it'
        c.event(ds, 'Normal', 'SucceededDaemonPod', text)
    failed: PodWritesFailed | None = None
    try:
        await delete_pods(c, DAEMONSETS, ds, [*step.delete, *due])
        await create_pods(c, ds, [pod_for(ds, node, mark) for node in step.create])
    except PodWritesFailed as e:
        failed = e
    await c.patch_status(DAEMONSETS, ds, plan_status(ds, nodes, pods, mark, c.now()))
    if failed is not None:
        raise failed.cause
    live = {labels_of(p).get(HASH_LABEL) for p in pods} | {mark}
    await forget_old(c, ds, DAEMONSETS, revisions, {name_of(r) for r in revisions if hash_of(r) in live})
    waits = [w for w in (wait, step.recheck_s) if w is not None]
    return Result(min(waits)) if waits else None


async def _merge_revisions(c: Ctx, ds: Obj, newest: Obj, duplicates: Sequence[Obj], pods: Sequence[Obj]) -> None:
    """Delete the revisions that repeat the newest, as adopted ones can. Their pods get its hash, and so stay."""
    await confirm_spec(c.client, DAEMONSETS, ds)
    hashes = {hash_of(revision) for revision in duplicates}
    for pod in pods:
        if labels_of(pod).get(HASH_LABEL) in hashes:
            await c.patch(PODS, pod, {'metadata': {'labels': {HASH_LABEL: hash_of(newest)}}}, owner=key_of(ds))
    for revision in duplicates:
        with contextlib.suppress(NotFound):
            await c.delete(CONTROLLERREVISIONS, revision)


def _paced(c: Ctx, ds: Obj, failed: Sequence[Obj]) -> tuple[list[Obj], float | None]:
    """The failed pods whose back-off has ended, and the seconds until the next back-off ends."""
    now = c.env.clock.monotonic()
    pauses: dict[tuple[str, str], tuple[Backoff, float]] = c.state.setdefault('pauses', {})
    for at in [at for at, (_, until) in pauses.items() if now - until > 2 * FAILED_CAP_S]:
        del pauses[at]
    due: list[Obj] = []
    waits: list[float] = []
    for pod in failed:
        node = node_of(pod)
        at = (uid_of(ds), node)
        backoff, until = pauses.get(at) or (Backoff(FAILED_BASE_S, FAILED_CAP_S, c.env.rng), now)
        if now < until:
            waits.append(until - now)
            continue
        pauses[at] = (backoff, now + backoff.next())
        c.event(
            ds,
            'Warning',
            'FailedDaemonPod',
            f'Found failed daemon pod {key_of(pod)} on node {node}, will try to kill it',
        )
        due.append(pod)
    return due, min(waits, default=None)
