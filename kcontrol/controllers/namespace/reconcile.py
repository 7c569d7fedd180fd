"""The Namespace controller: delete the content through discovery, say what is left, remove the finalizer."""

import contextlib
from collections.abc import Iterable
from functools import partial

from kclient.confirm import confirm_spec
from kclient.discovery import discover
from kclient.errors import ApiError, Conflict, MethodNotAllowed, NotFound
from kcontrol import paging
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.namespace.plan import DELETABLE, plan_conditions, problems, stages
from kcore.meta.gvk import NAMESPACES, PODS, Resource
from kcore.meta.objects import Obj, deleting, finalizers_of, name_of, namespace_of, spec_of, status_of, uid_of

FINALIZER = 'kubernetes'
METRICS_GROUPS = ('metrics.k8s.io', 'custom.metrics.k8s.io', 'external.metrics.k8s.io')
"""The aggregated groups that store nothing. Unlike upstream, a namespace does not wait for their dead server."""
RECHECK_S = 2.0
"""The interval of passes while content remains. The events of pods start a pass earlier."""


class _Delays:
    """The times for which deleted namespaces keep their content, each counted from this leader's first pass.

    `kubectl delete -f` deletes a manifest's Namespace first, and fails if one of the later objects is already gone.
    Source: namespaceDeletionGracePeriod in pkg/controller/namespace/namespace_controller.go.
    """

    def __init__(self, delay_s: float) -> None:
        self._delay_s = delay_s
        self._ends: dict[str, tuple[str, float]] = {}
        """The uid and the end of the delay, by name. A new namespace of the same name gets a new delay."""

    def left_s(self, ns: Obj, now: float) -> float:
        uid, end = self._ends.get(name_of(ns), (None, now))
        if uid != uid_of(ns):
            end = now + self._delay_s
            self._ends[name_of(ns)] = uid_of(ns), end
        return end - now

    def forget(self, name: str) -> None:
        self._ends.pop(name, None)


def namespace_of_gone(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The key of a deleted pod's namespace, whose own deletion may have waited for that pod."""
    return (namespace_of(old),) if new is None and old is not None else ()


@controller('namespace', primary=NAMESPACES, watches=[Watching(PODS, namespace_of_gone)], workers=10)
async def reconcile(c: Ctx, key: str) -> Result | None:
    delays: _Delays = c.state.setdefault('delays', _Delays(c.config.namespace_deletion_delay_s))
    ns = c.get(NAMESPACES, key)
    if ns is None or not deleting(ns) or FINALIZER not in (spec_of(ns).get('finalizers') or ()):
        delays.forget(key)
        return None
    delay_s = delays.left_s(ns, c.env.clock.monotonic())
    if delay_s > 0:
        return Result(delay_s)
    found = await discover(c.client)
    collections = set(found.with_verbs('deletecollection'))
    failed: dict[str, str] = {}
    remaining: dict[Resource, list[Obj]] = {}
    listable = set(found.with_verbs(*DELETABLE))
    for stage in stages(listable.union(found.with_verbs('delete', 'deletecollection'))):
        for resource in stage:
            try:
                if resource in listable:
                    remaining[resource] = await _empty(c, resource, ns, as_collection=resource in collections)
                else:  # as upstream, we cannot see whether anything remains
                    await confirm_spec(c.client, NAMESPACES, ns)
                    await _delete_collection(c, resource, key)
            except ApiError as e:
                failed[resource.qualified] = str(e)
        if failed or any(remaining.values()):
            break
    unknown = {version: why for version, why in found.failed.items() if version.split('/')[0] not in METRICS_GROUPS}
    # Upstream 1.33 does not list what remains before the pods are gone.
    wrong = problems({} if remaining.get(PODS) else remaining, failed, unknown)
    status = {**status_of(ns), 'phase': 'Terminating', 'conditions': plan_conditions(ns, wrong, c.now())}
    if wrong or remaining.get(PODS):
        c.pace(key, sum(map(len, remaining.values())), weight=10)
        await c.patch_status(NAMESPACES, ns, status, conditional=False)
        return Result(RECHECK_S)
    await _finalize(c, key, ns['metadata']['uid'])
    return None


async def _empty(c: Ctx, resource: Resource, ns: Obj, *, as_collection: bool) -> list[Obj]:
    """Delete all objects of one resource in a namespace, and return those that remain. Raises ApiError.

    Only a complete list shows what remains. If the kind is no longer served, the next pass's discovery lacks it.
    """
    namespace = name_of(ns)
    first = await c.client.list(resource, namespace, limit=1, metadata_only=True)
    if not first.items and not first.continue_:
        return []
    await confirm_spec(c.client, NAMESPACES, ns)  # the objects may be those of a new namespace of that name
    if not (as_collection and await _delete_collection(c, resource, namespace)):
        for obj in await _present(c, resource, namespace):
            with contextlib.suppress(NotFound, Conflict):
                await c.client.delete(resource, name_of(obj), namespace, uid=uid_of(obj), propagation='Background')
    return await _present(c, resource, namespace)


async def _present(c: Ctx, resource: Resource, namespace: str) -> list[Obj]:
    """The objects of one resource in a namespace, with only the metadata that their deletion needs."""
    return [
        {'metadata': {'name': name_of(obj), 'uid': uid_of(obj), 'finalizers': finalizers_of(obj)}}
        async for obj in paging.list_in_pages(c.client, resource, namespace, metadata_only=True)
    ]


async def _delete_collection(c: Ctx, resource: Resource, namespace: str) -> bool:
    """Delete a resource's objects in pages, so that no request is long. Returns whether the server has that verb."""
    delete_page = partial(
        c.client.delete_collection, resource, namespace, propagation='Background', limit=paging.PAGE, metadata_only=True
    )
    try:
        page = await delete_page()
        while more := (page.get('metadata') or {}).get('continue'):
            page = await delete_page(continue_=more)
    except NotFound, MethodNotAllowed:
        return False
    return True


async def _finalize(c: Ctx, name: str, uid: str) -> None:
    """Remove our finalizer; the server then drops the namespace."""
    try:
        fresh = await c.client.get(NAMESPACES, name)
        if fresh['metadata']['uid'] != uid:
            return
        left = [f for f in fresh['spec'].get('finalizers') or () if f != FINALIZER]
        await c.client.update(
            NAMESPACES, {**fresh, 'spec': {**fresh['spec'], 'finalizers': left}}, subresource='finalize'
        )
    except NotFound:
        return
