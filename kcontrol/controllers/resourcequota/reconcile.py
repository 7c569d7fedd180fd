"""The ResourceQuota controller: counts what a namespace uses; admission keeps the count from growing too far."""

from collections.abc import Iterable
from functools import partial

from kclient.confirm import read
from kclient.discovery import discover
from kclient.informer import Informer, by_namespace
from kcontrol.controller import NAMESPACE_INDEX, PACED_FROM, Ctx, Result, Watching, controller
from kcontrol.controllers.resourcequota.counts import Count
from kcontrol.controllers.resourcequota.plan import all_stored, resource_of
from kcontrol.kinds import RESOURCEQUOTAS
from kcore.contracts.pace import KUBERNETES_PACE, NEW_KIND
from kcore.meta.devices import DEVICECLASSES
from kcore.meta.gvk import CRDS, PODS
from kcore.meta.objects import Obj, annotations_of, is_pod_finished, key_of, namespace_of, spec_of
from kcore.meta.quota import DEVICE_CLAIMS, PENDING_ANNOTATION, ExtendedDevices, limits_extended
from kcore.meta.times import parse_time
from kcore.pacing import run_in_slices

RECOUNT_S = 300.0
"""A quota is reconciled again after this, regardless of events."""
VERBS = ('create', 'list', 'watch', 'delete')
"""A resource that lacks one of these is not counted."""
WEIGHED = frozenset({'services', 'persistentvolumeclaims', DEVICE_CLAIMS, DEVICECLASSES.qualified})
"""The resources besides pods whose usage depends on their content. All others are cached as metadata."""


def _counts(c: Ctx) -> dict[str, Count]:
    """The count of each quota that has been reconciled, by its key."""
    counts: dict[str, Count] = c.state.setdefault('counts', {})
    return counts


def _note_change(c: Ctx, resource: str, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """Tell the counts of an object's namespace of its change. Returns the keys of the quotas to reconcile now."""
    obj = new if new is not None else old
    if obj is None:
        return ()
    is_class = resource == DEVICECLASSES.qualified
    quotas = c.list(RESOURCEQUOTAS) if is_class else c.in_namespace(RESOURCEQUOTAS, namespace_of(obj))
    if not quotas:
        return ()
    keys = [*map(key_of, quotas)]
    counts = _counts(c)
    for key in keys:
        if key in counts:
            counts[key].note(resource, key_of(obj))
    if old is None or new is None or _may_alter_usage(resource, old, new):
        return keys
    return ()


def _on_pod(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    return _note_change(c, PODS.qualified, old, new)


def _may_alter_usage(resource: str, old: Obj, new: Obj) -> bool:
    """Whether an update of an object can change its usage, or the scopes that select it.

    The test is coarse, so that it need not know each field that `kcore.meta.quota` reads.
    It leaves out the frequent updates of a running pod's status.
    """
    if resource == PODS.qualified:
        return is_pod_finished(old) != is_pod_finished(new) or spec_of(old) != spec_of(new)
    return resource in WEIGHED


@controller('resourcequota', primary=RESOURCEQUOTAS, watches=[Watching(PODS, _on_pod)], workers=2)
async def reconcile(c: Ctx, key: str) -> Result | None:
    counts = _counts(c)
    quota = c.get(RESOURCEQUOTAS, key)
    if quota is None:
        counts.pop(key, None)
        return None
    hard = spec_of(quota).get('hard') or {}
    by_claims = c.gates.is_enabled('DRAExtendedResource') and limits_extended(hard)
    informers: dict[str, Informer] = {}
    for name in sorted({*map(resource_of, hard), *([DEVICE_CLAIMS] if by_claims else ())}):
        informer = await _informer(c, name)
        if informer is not None:
            informers[name] = informer
    count = counts.get(key)
    if count is None or not count.is_for(quota, informers):
        count = counts[key] = Count(quota, informers)
    extended = await _extended(c, count, namespace_of(quota)) if by_claims and DEVICE_CLAIMS in informers else None
    await run_in_slices(count.update(extended))
    # The pass costs the same for any number of objects. The shortest interval merges the writes of a busy namespace.
    c.pace(key, min(len(count.usage), PACED_FROM))
    status = {'hard': dict(hard), 'used': count.usage.used()}
    if PENDING_ANNOTATION in annotations_of(quota) and all_stored(quota, count.find):
        quota = await c.patch(RESOURCEQUOTAS, quota, {'metadata': {'annotations': {PENDING_ANNOTATION: None}}})
    await c.patch_status(RESOURCEQUOTAS, quota, status)
    return Result(RECOUNT_S)


async def _extended(c: Ctx, count: Count, namespace: str) -> ExtendedDevices | None:
    """Prepare the count of claims as extended resources. It depends on other objects, so all are counted again."""
    if not count.objects(DEVICE_CLAIMS) or await _informer(c, DEVICECLASSES.qualified) is None:
        return None
    count.note_all(DEVICE_CLAIMS)
    claims = count.objects(DEVICE_CLAIMS)
    return ExtendedDevices(c.list(DEVICECLASSES), claims, lambda pod: c.get(PODS, f'{namespace}/{pod}'))


def _enqueue(c: Ctx, resource: str, old: Obj | None, new: Obj | None) -> None:
    for key in _note_change(c, resource, old, new):
        c.queue.add(key)


async def _informer(c: Ctx, name: str) -> Informer | None:
    """The synced cache of a resource to count; None when the server has no such kind that a quota can limit."""
    watched: dict[str, Informer] = c.state.setdefault('watched', {'pods': c.informer(PODS)})
    informer = watched.get(name)
    if informer is not None and not informer.is_dropped:
        return informer
    for gone in [one for one, cached in watched.items() if cached.is_dropped]:  # those of deleted definitions
        del watched[gone]
    served = (await discover(c.client)).with_verbs(*VERBS)
    found = next((r for r in served if r.qualified == name and (r.namespaced or name in WEIGHED)), None)
    if found is None or (c.config.pace == KUBERNETES_PACE and await _is_new_kind(c, name)):
        return None
    informer = c.informers.get(found, indexers={NAMESPACE_INDEX: by_namespace}, metadata_only=name not in WEIGHED)
    await informer.synced()
    if watched.get(name) is not informer:  # another worker may have been here meanwhile
        watched[name] = informer
        informer.on_later_change(partial(_enqueue, c, name))
    return informer


async def _is_new_kind(c: Ctx, name: str) -> bool:
    """Whether a resource has a CRD that is younger than upstream's last periodic discovery.

    Upstream does not return to a quota when it learns of the kind, so the usage is missing until the next recount.
    """
    crd = await read(c.client, CRDS, name)
    if crd is None:
        return False
    age_s = (c.now() - parse_time(crd['metadata']['creationTimestamp'])).total_seconds()
    since_discovery_s = NEW_KIND.seconds - NEW_KIND.until_tick(c.env.clock.monotonic())
    return age_s < since_discovery_s + 1  # the time of creation is rounded down to a second
