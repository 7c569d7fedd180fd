"""The EndpointSlice controller."""

import contextlib
from collections.abc import Iterable

from kclient.confirm import confirm_version
from kclient.errors import ApiError, Conflict, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller, no_keys
from kcontrol.controllers.endpoints.matching import SELECTORS, pods_of, services_of_pod
from kcontrol.controllers.endpoints.trigger import TRIGGER_TIME, forget_triggers, trigger_time
from kcontrol.controllers.endpointslice.plan import (
    MANAGED_LABEL,
    MANAGER,
    SERVICE_LABEL,
    SLICE_MAX,
    SlicePlan,
    is_owned,
    plan,
)
from kcontrol.figures import (
    ENDPOINTS_ADDED,
    ENDPOINTS_REMOVED,
    ENDPOINTS_WANTED,
    SLICE_CHANGES,
    SLICE_COUNT,
    SLICE_SYNCS,
    SLICES_WANTED,
)
from kcontrol.selecting import LABEL_INDEX, by_label, objects_matching
from kcore.meta.gvk import ENDPOINTSLICES, NODES, PODS, SERVICES
from kcore.meta.objects import Obj, deleting, labels_of, name_of, namespace_of, spec_of, split_key
from kcore.meta.selectors import from_labels
from kcore.pacing import run_in_slices

CATCH_UP_S = 5.0
"""A fallback delay until the next pass. The event that shows our own write usually starts it much earlier."""
ZONE = 'topology.kubernetes.io/zone'


def watching_slices(manager: str) -> Watching:
    """The watch that maps a slice of this manager to the Service that its labels name, before and after an edit."""

    def services(_: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
        managed = (piece for piece in (old, new) if piece and labels_of(piece).get(MANAGED_LABEL) == manager)
        return {f'{namespace_of(piece)}/{name}' for piece in managed if (name := labels_of(piece).get(SERVICE_LABEL))}

    return Watching(ENDPOINTSLICES, services, {LABEL_INDEX: by_label})


def labelled_slices(c: Ctx, key: str, manager: str) -> list[Obj]:
    """The slices whose labels name this Service and manager. Proxies route to them, whoever owns them."""
    namespace, name = split_key(key)
    return objects_matching(c, ENDPOINTSLICES, namespace, from_labels({SERVICE_LABEL: name, MANAGED_LABEL: manager}))


@controller(
    'endpointslice',
    primary=SERVICES,
    watches=[
        SELECTORS,
        Watching(PODS, services_of_pod),
        watching_slices(MANAGER),
        Watching(NODES, no_keys),
    ],
    workers=5,
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    service = c.get(SERVICES, key)
    if service is None or not spec_of(service).get('selector'):
        _tally(c, key, None)
        forget_triggers(c, key)
        return None  # slices of a service that is gone fall to the garbage collector
    if service['spec'].get('type') == 'ExternalName':
        return None
    if not c.caught_up(key, ENDPOINTSLICES):
        return Result(CATCH_UP_S)
    pods = pods_of(c, service)
    nodes = c.informer(NODES).store
    c.pace(key, len(pods), weight=3)
    hosts = {spec_of(pod).get('nodeName') or '' for pod in pods}
    zones = {name: labels_of(nodes.get(name) or {}).get(ZONE, '') for name in hosts}
    there = [piece for piece in labelled_slices(c, key, MANAGER) if not deleting(piece)]
    step = await run_in_slices(plan(service, pods, there, zones))
    if not all(is_owned(piece, service) for piece in step.delete):
        # The cached Service may be gone: such a slice is then an orphan that is to stay, or belongs to a namesake.
        await confirm_version(c.client, SERVICES, service)
    triggered = trigger_time(c, service, pods)
    try:
        for piece in step.create:
            await c.create(ENDPOINTSLICES, _dated(piece, triggered) if triggered else piece, owner=key)
            c.figures.count(SLICE_CHANGES, 'create')
        for piece, change in step.update:
            await c.patch(ENDPOINTSLICES, piece, _dated(change, triggered), owner=key)
            c.figures.count(SLICE_CHANGES, 'update')
        for piece in step.delete:
            with contextlib.suppress(NotFound):
                await c.delete(ENDPOINTSLICES, piece, owner=key)
                c.figures.count(SLICE_CHANGES, 'delete')
    except ApiError as e:
        if e.has_cause('NamespaceTerminating'):
            return None
        if not isinstance(e, (Conflict, NotFound)):
            text = f'Error updating Endpoint Slices for Service {key}: {e}'
            c.event(service, 'Warning', 'FailedToUpdateEndpointSlices', text)
        c.figures.count(SLICE_SYNCS, 'error')
        raise
    c.figures.count(SLICE_SYNCS, 'success')
    _count(c, key, there, step)
    return None


def _dated(piece: Obj, triggered: str | None) -> Obj:
    return {**piece, 'metadata': {**piece.get('metadata', {}), 'annotations': {TRIGGER_TIME: triggered}}}


def _count(c: Ctx, key: str, there: Iterable[Obj], step: SlicePlan) -> None:
    """Update the metrics with what a pass changed, and with the new totals."""
    changes = {name_of(piece): change for piece, change in step.update}
    dropped = {name_of(piece) for piece in step.delete}
    kept = [{**s, **changes.get(name_of(s), {})} for s in there if name_of(s) not in dropped]
    after = [*kept, *step.create]
    before = _members(there)
    now = _members(after)
    c.figures.observe(ENDPOINTS_ADDED, len(now - before))
    c.figures.observe(ENDPOINTS_REMOVED, len(before - now))
    least = max(1, -(-len(now) // SLICE_MAX))
    _tally(c, key, (len(after), least, len(now)))


def _tally(c: Ctx, key: str, counts: tuple[int, int, int] | None) -> None:
    """Replace one Service's contribution to the totals that the metrics report."""
    shares = c.state.setdefault('shares', {})
    totals = c.state.setdefault('totals', [0, 0, 0])
    before = shares.pop(key, (0, 0, 0))
    if counts:
        shares[key] = counts
    for at, figure in enumerate((SLICE_COUNT, SLICES_WANTED, ENDPOINTS_WANTED)):
        totals[at] += (counts[at] if counts else 0) - before[at]
        c.figures.observe(figure, totals[at])


def _members(slices: Iterable[Obj]) -> set[tuple[str, ...]]:
    return {tuple(e.get('addresses') or ()) for s in slices for e in s.get('endpoints') or ()}
