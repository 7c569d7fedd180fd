"""The taint eviction controller: deletes pods when the time that they tolerate has passed."""

from collections.abc import Iterable

from kclient.confirm import confirm_version
from kclient.errors import NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.nodelifecycle.reconcile import by_node
from kcontrol.controllers.tainteviction.plan import Seen, dated, evict_in_s, first_seen, no_execute
from kcontrol.figures import EVICTED_PODS, EVICTION_LATENESS_S
from kcontrol.pods import with_disruption
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, deleting, is_pod_finished, key_of, name_of, namespace_of, spec_of
from kcore.meta.times import format_micro, parse_time

MESSAGE = 'Taint manager: deleting due to NoExecute taint'


def pods_of_node(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """All pods of a node whose taints changed."""
    seen: dict[str, Seen] = c.state.setdefault('seen', {})
    if new is None:
        if old is not None:
            seen.pop(name_of(old), None)
        return ()
    taints = no_execute(new)
    seen[name_of(new)] = first_seen(taints, seen.get(name_of(new), {}), c.now())
    if old is not None and no_execute(old) == taints:
        return ()
    return map(key_of, c.indexed(PODS, by_node, name_of(new)))


def _wait_s(c: Ctx, pod: Obj, node: Obj) -> float | None:
    taints = dated(no_execute(node), c.state.get('seen', {}).get(name_of(node), {}))
    for taint in (t for t in taints if t.get('timeAdded')):
        key = f'{name_of(node)} {taint["key"]} {taint["timeAdded"]}'
        taint['timeAdded'] = format_micro(c.deadlines.believed(key, parse_time(taint['timeAdded'])))
    return evict_in_s(pod, taints, c.now())


def pod_that_may_go(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The key of a pod that came to a tainted node, changed what it tolerates, or ended.

    `pods_of_node` follows the taints.
    """
    pod = new or old or {}
    name = pod['spec'].get('nodeName')
    node = c.get(NODES, name) if name else None
    if not (node and no_execute(node)) and key_of(pod) not in c.state.get('planned', ()):
        return ()
    return () if old is not None and new is not None and _fate(old) == _fate(new) else (key_of(pod),)


def _fate(pod: Obj) -> tuple[object, ...]:
    spec = pod['spec']
    return spec.get('nodeName'), spec.get('tolerations'), deleting(pod), is_pod_finished(pod)


def _report(c: Ctx, pod: Obj, what: str) -> None:
    """Emit an eviction Event. As upstream's, it names the pod without its uid."""
    named = {**pod, 'metadata': {'namespace': namespace_of(pod), 'name': name_of(pod)}}
    c.event(named, 'Normal', 'TaintManagerEviction', f'{what} Pod {key_of(pod)}')


@controller('tainteviction', primary=PODS, concerns=pod_that_may_go, watches=[Watching(NODES, pods_of_node)], workers=5)
async def reconcile(c: Ctx, key: str) -> Result | None:
    planned: set[str] = c.state.setdefault('planned', set())
    pod = c.get(PODS, key)
    if pod is None or deleting(pod) or is_pod_finished(pod):
        planned.discard(key)
        return None
    node = c.get(NODES, str(spec_of(pod).get('nodeName') or '')) or {}
    wait = _wait_s(c, pod, node) if node else None
    if wait is None and key in planned:
        _report(c, pod, 'Cancelling deletion of')
        planned.discard(key)
    if wait is None:
        return None
    if wait > 0:
        planned.add(key)
        return Result(wait)
    await confirm_version(c.client, NODES, node)
    conditions = with_disruption(pod, c.now(), 'True', reason='DeletionByTaintManager', message=MESSAGE)
    try:
        marked = await c.patch(PODS, pod, {'status': {'conditions': conditions}}, subresource='status')
        _report(c, pod, 'Marking for deletion')
        await c.delete(PODS, marked)
    except NotFound:
        return None
    c.figures.count(EVICTED_PODS)
    c.figures.observe(EVICTION_LATENESS_S, -wait)
    return None
