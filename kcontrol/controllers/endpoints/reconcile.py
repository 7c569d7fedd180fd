"""The Endpoints controller: keeps a Service's Endpoints equal to its pods."""

from collections.abc import Iterable

from kclient.confirm import confirm_absent, read
from kclient.errors import AlreadyExists, ApiError, Conflict, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller
from kcontrol.controllers.endpoints.matching import SELECTORS, pods_of, services_of_pod
from kcontrol.controllers.endpoints.plan import OVER_CAPACITY, ours, plan
from kcontrol.controllers.endpoints.trigger import TRIGGER_TIME, forget_triggers, trigger_time
from kcore.meta.gvk import ENDPOINTS, PODS, SERVICES
from kcore.meta.objects import Obj, annotations_of, key_of, labels_of, name_of, namespace_of, spec_of, split_key
from kcore.pacing import run_in_slices


def of_endpoints(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The key of changed Endpoints.

    Ours that have no Service at the start are leftovers. Those that come later without one stay, whatever their labels:
    a restore creates Endpoints before their Service.
    """
    key = key_of(new or old or {})
    if not c.has_started and new is not None and ours(new) and c.get(SERVICES, key) is None:
        _gone(c).add(key)
    return (key,)


def of_service(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The key of a changed Service. A deleted one takes its Endpoints along, even if another client wrote them."""
    key = key_of(new or old or {})
    if new is None:
        _gone(c).add(key)
    return (key,)


def _gone(c: Ctx) -> set[str]:
    """The keys of deleted Services whose Endpoints are not yet gone."""
    gone: set[str] = c.state.setdefault('gone', set())
    return gone


@controller(
    'endpoints',
    primary=SERVICES,
    concerns=of_service,
    watches=[SELECTORS, Watching(PODS, services_of_pod), Watching(ENDPOINTS, of_endpoints)],
    workers=5,
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    service = c.get(SERVICES, key)
    held = c.get(ENDPOINTS, key)
    if service is None:
        if key in _gone(c):
            await _drop(c, held or await _uncached(c, key))
        _gone(c).discard(key)
        forget_triggers(c, key)
        return None
    _gone(c).discard(key)
    if not spec_of(service).get('selector') or service['spec'].get('type') == 'ExternalName':
        return None
    pods = pods_of(c, service)
    c.pace(key, len(pods), weight=5)
    wanted = await run_in_slices(plan(service, pods))
    triggered = trigger_time(c, service, pods)
    if held is None:
        if triggered:
            wanted['metadata']['annotations'] = {**annotations_of(wanted), TRIGGER_TIME: triggered}
        await _create(c, service, wanted)
        return None
    marked = annotations_of(held).get(OVER_CAPACITY)
    mark = annotations_of(wanted).get(OVER_CAPACITY)
    labels = wanted['metadata'].get('labels') or {}
    if (held.get('subsets') or []) == wanted['subsets'] and labels == labels_of(held) and mark == marked:
        return None
    gone = {k: None for k in labels_of(held) if k not in labels}
    change: Obj = {'subsets': wanted['subsets'] or None, 'metadata': {'labels': {**gone, **labels}}}
    change['metadata']['annotations'] = {OVER_CAPACITY: mark, TRIGGER_TIME: triggered}
    try:
        await c.patch(ENDPOINTS, held, change)
    except Conflict, NotFound:
        raise
    except ApiError as e:
        text = f'Failed to update endpoint {key}: {e}'
        c.event(held, 'Warning', 'FailedToUpdateEndpoint', text)
        raise
    return None


async def _create(c: Ctx, service: Obj, wanted: Obj) -> None:
    try:
        await c.client.create(ENDPOINTS, wanted)
    except AlreadyExists:
        return
    except ApiError as e:
        if e.has_cause('NamespaceTerminating'):
            return
        text = f'Failed to create endpoint for service {key_of(service)}: {e}'
        c.event(wanted, 'Warning', 'FailedToCreateEndpoint', text)
        raise


async def _uncached(c: Ctx, key: str) -> Obj | None:
    """Endpoints that this controller created just before it saw their Service go, and that the cache still lacks."""
    namespace, name = split_key(key)
    found = await read(c.client, ENDPOINTS, name, namespace)
    return found if found is not None and ours(found) else None


async def _drop(c: Ctx, held: Obj | None) -> None:
    if held is None:
        return
    # A new Service without a selector may rely on these Endpoints, and nothing would create them again.
    await confirm_absent(c.client, SERVICES, name_of(held), namespace_of(held))
    try:
        await c.delete(ENDPOINTS, held)
    except NotFound:
        return
