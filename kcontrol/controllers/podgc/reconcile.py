"""The pod garbage collector: looks over all pods now and then."""

from typing import NoReturn

import structlog

from kclient.confirm import outdated_error, read
from kclient.errors import ApiError, Conflict, NotFound
from kcontrol.controller import Ctx, loop
from kcontrol.controllers.podgc.plan import Doomed, is_out_of_service, node_of, plan
from kcontrol.figures import FORCED_DELETIONS, FORCED_ERRORS
from kcontrol.pods import with_disruption
from kcore import routine
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, name_of, namespace_of, status_of

log = structlog.get_logger('kcontrol.podgc')

PERIOD_S = 20.0
QUARANTINE_S = 40.0
"""How long a node must be missing before its pods are removed: it may just be registering again."""


@loop('podgc', needs=(PODS, NODES))
async def run(c: Ctx) -> NoReturn:
    pods = c.informer(PODS)
    nodes = c.informer(NODES)
    await pods.synced()
    await nodes.synced()
    missing: dict[str, float] = {}
    while True:
        await sweep(c, missing)
        await routine.sleep(PERIOD_S, settle_s=4 * PERIOD_S)


async def sweep(c: Ctx, missing: dict[str, float]) -> int:
    """Run one pass, and return the number of pods removed.

    `missing` holds when each node was first missed, in monotonic seconds.
    """
    now = c.env.clock.monotonic()
    pods = c.list(PODS)
    nodes = {name_of(n): n for n in c.list(NODES)}
    absent = {node_of(p) for p in pods} - nodes.keys() - {''}
    for name in missing.keys() - absent:
        del missing[name]
    for name in absent:
        missing.setdefault(name, now)
    gone = [name for name in sorted(absent) if now - missing[name] >= QUARANTINE_S and await _gone(c, name)]
    out = [name for name, node in nodes.items() if is_out_of_service(node)]
    doomed = plan(pods, gone, out, c.config.terminated_pod_gc_threshold)
    removed = 0
    for one in doomed:
        try:
            await _remove(c, one)
            removed += 1
            c.figures.count(FORCED_DELETIONS, namespace_of(one.pod), one.label)
        except NotFound, Conflict:
            continue
        except ApiError as e:
            c.figures.count(FORCED_ERRORS, namespace_of(one.pod), one.label)
            log.warning('pod could not be removed', object=f'{namespace_of(one.pod)}/{name_of(one.pod)}', err=str(e))
    return removed


async def _gone(c: Ctx, node: str) -> bool:
    """Whether the node is gone. This asks the server, because the cache may be behind."""
    return await read(c.client, NODES, node) is None


async def _remove(c: Ctx, doomed: Doomed) -> None:
    pod = doomed.pod
    meta = doomed.pod['metadata']
    if doomed.relies_on_node:
        await _confirm_node(c, node_of(pod))
    log.info('pod removed', object=f'{namespace_of(pod)}/{name_of(pod)}', why=doomed.why)
    if doomed.fail_first:
        await c.patch_status(PODS, pod, _failed(c, doomed))
    await c.client.delete(PODS, meta['name'], meta.get('namespace'), grace_period_s=0, uid=meta['uid'])


async def _confirm_node(c: Ctx, name: str) -> None:
    """Raise Conflict unless the node is still gone or out of service.

    Otherwise its pod may run, and the forced deletion would let a StatefulSet start it a second time.
    """
    node = await read(c.client, NODES, name)
    if node is not None and not is_out_of_service(node):
        raise outdated_error(NODES, node)


def _failed(c: Ctx, doomed: Doomed) -> Obj:
    """The Failed status that the pod gets before its deletion, for its owner to see."""
    pod = doomed.pod
    status = {**status_of(pod), 'phase': 'Failed', 'observedGeneration': pod['metadata'].get('generation')}
    if doomed.disrupted:
        status['conditions'] = with_disruption(pod, c.now(), 'True', reason='DeletionByPodGC', message=doomed.why)
    return status
