"""The mirroring controller."""

import contextlib

from kclient.errors import Forbidden, NotFound
from kcontrol.controller import Ctx, Result, Watching, controller, own_key
from kcontrol.controllers.endpointslice.reconcile import CATCH_UP_S, labelled_slices, watching_slices
from kcontrol.controllers.endpointslicemirroring.plan import MANAGER, SUBSET_MAX, mirrored, plan, skipped
from kcontrol.figures import MIRROR_CHANGES
from kcore.meta.gvk import ENDPOINTS, ENDPOINTSLICES, SERVICES


@controller(
    'endpointslicemirroring',
    primary=ENDPOINTS,
    watches=[Watching(SERVICES, own_key), watching_slices(MANAGER)],
    workers=2,
)
async def reconcile(c: Ctx, key: str) -> Result | None:
    if not c.caught_up(key, ENDPOINTSLICES):
        return Result(CATCH_UP_S)
    endpoints = c.get(ENDPOINTS, key)
    service = c.get(SERVICES, key)
    step = plan(endpoints, service, labelled_slices(c, key, MANAGER))
    if endpoints is not None and mirrored(endpoints, service):
        over = skipped(endpoints)
        if over:
            text = f'A max of {SUBSET_MAX} addresses can be mirrored to EndpointSlices per Endpoints subset.'
            c.event(endpoints, 'Warning', 'TooManyAddressesToMirror', f'{text} {over} addresses were skipped')
    for piece in step.create:
        try:
            await c.create(ENDPOINTSLICES, piece, owner=key)
        except Forbidden as e:
            if e.has_cause('NamespaceTerminating'):
                return None
            raise
        c.figures.count(MIRROR_CHANGES, 'create')
    for piece, change in step.update:
        await c.patch(ENDPOINTSLICES, piece, change, owner=key)
        c.figures.count(MIRROR_CHANGES, 'update')
    for piece in step.delete:
        with contextlib.suppress(NotFound):
            await c.delete(ENDPOINTSLICES, piece, owner=key)
            c.figures.count(MIRROR_CHANGES, 'delete')
    return None
