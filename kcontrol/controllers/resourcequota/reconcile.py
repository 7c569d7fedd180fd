"""The ResourceQuota controller: recounts what a namespace uses; admission keeps the count from growing too far."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial

from kclient.discovery import discover
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.resourcequota.plan import all_stored, resource_of, used
from kcontrol.kinds import RESOURCEQUOTAS
from kcore.meta.devices import DEVICECLASSES
from kcore.meta.gvk import PODS, Resource
from kcore.meta.objects import Obj, annotations_of, is_pod_finished, key_of, namespace_of, spec_of, status_of
from kcore.meta.podresources import long_running
from kcore.meta.quota import DEVICE_CLAIMS, PENDING, ExtendedDevices, limits_extended

RECOUNT_S = 300.0
"""Usage is fully recounted after this, regardless of events."""


def quotas_of(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Quotas of the namespace of an object that came, went or ended."""
    obj = new if new is not None else old
    if obj is None:
        return ()
    is_class = obj.get('kind') == DEVICECLASSES.kind
    quotas = c.list(RESOURCEQUOTAS) if is_class else c.in_namespace(RESOURCEQUOTAS, namespace_of(obj))
    if not quotas or (old is not None and new is not None and _weight(old) == _weight(new)):
        return ()
    return map(key_of, quotas)


def _weight(obj: Obj) -> object:
    """The parts of an existing object whose change can alter its quota usage."""
    if obj.get('kind') == PODS.kind:
        spec = spec_of(obj)
        return is_pod_finished(obj), [c.get('resources') for c in long_running(spec)]
    if obj.get('kind') in ('Service', 'PersistentVolumeClaim', DEVICECLASSES.kind):
        return obj.get('spec'), status_of(obj).get('capacity')
    return None


@controller('resourcequota', primary=RESOURCEQUOTAS, watches=[Watching(PODS, quotas_of)], workers=2)
async def reconcile(c: Ctx, key: str) -> Result | None:
    quota = c.get(RESOURCEQUOTAS, key)
    if quota is None:
        return None
    hard = spec_of(quota).get('hard') or {}
    counted: dict[str, list[Obj]] = {}
    by_claims = c.gates.is_open('DRAExtendedResource') and limits_extended(hard)
    for name in sorted({*map(resource_of, hard), *([DEVICE_CLAIMS] if by_claims else ())}):
        resource = await _resource(c, name)
        if resource is not None:
            counted[name] = c.in_namespace(resource, namespace_of(quota))
    c.pace(key, sum(map(len, counted.values())), weight=2)
    extended = None
    if by_claims and counted.get(DEVICE_CLAIMS) and await _resource(c, DEVICECLASSES.qualified):
        namespace = namespace_of(quota)
        extended = ExtendedDevices(
            c.list(DEVICECLASSES), counted[DEVICE_CLAIMS], lambda pod: c.get(PODS, f'{namespace}/{pod}')
        )
    status = {'hard': dict(hard), 'used': used(quota, counted, extended)}
    if PENDING in annotations_of(quota) and all_stored(quota, counted):
        quota = await c.patch(RESOURCEQUOTAS, quota, {'metadata': {'annotations': {PENDING: None}}})
    await c.patch_status(RESOURCEQUOTAS, quota, status)
    return Result(RECOUNT_S)


def _enqueue(c: Ctx, old: Obj | None, new: Obj | None) -> None:
    for key in quotas_of(c, old, new):
        c.queue.add(key)


async def _resource(c: Ctx, name: str) -> Resource | None:
    """The resource to count, with its cache in step; None when the server has no such kind."""
    watched: dict[str, Resource] = c.state.setdefault('watched', {'pods': PODS})
    found = watched.get(name)
    if found is not None:
        return found
    served = (await discover(c.client)).with_verbs('list', 'watch')
    found = next((r for r in served if r.qualified == name), None)
    if found is None:
        return None
    informer = c.informer(found)
    await informer.synced()
    if name not in watched:  # another worker may have been here meanwhile
        watched[name] = found
        informer.on_change(partial(_enqueue, c))
    return found
