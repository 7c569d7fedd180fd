"""The storage version migrator. An empty patch makes the API server store an object again, if its form has changed.

Source: pkg/controller/storageversionmigrator. Differs: one controller does the work of upstream's three, from a list
of its own. It also patches objects that are newer than the migration, because a deletion marks one in its old version.
"""

import contextlib
from collections.abc import Iterable

from kclient.discovery import discover
from kclient.errors import ApiError, NotFound
from kcontrol.controller import Ctx, Result, controller
from kcontrol.controllers.storagemigration.plan import (
    FAILED,
    MIGRATING,
    RUNNING,
    SUCCEEDED,
    Condition,
    crd_afterwards,
    has_ended,
    resource_name,
    whose_turn,
    with_condition,
)
from kcontrol.paging import list_pages
from kcore.meta.gvk import CRDS, STORAGEVERSIONMIGRATIONS, Resource
from kcore.meta.objects import Obj, condition_is, name_of, namespace_of, status_of, uid_of
from kcore.meta.times import parse_time

MANAGER = 'storage-version-migrator-controller'
PATIENCE_S = 60.0
"""How long a migration waits for its resource to be served."""
LOOK_S = 5.0
"""The interval at which a waiting migration checks whether its resource is served."""
PATCHES_MAX = 500
"""The most objects that one pass patches, before other migrations get their turn."""
VERBS = ('update', 'patch', 'list')
FINAL_CODES = frozenset({400, 403, 405, 413, 415, 422})
"""The refusals of a patch that end a migration. After any other error it goes on."""

Work = tuple[str, Resource, list[tuple[str, str]]]
"""A migration's uid, its resource, and the names and namespaces of the objects that are left."""


class Impossible(Exception):
    """The migration has failed; the text says why."""


def _by_resource(migration: Obj) -> Iterable[str]:
    return (resource_name(migration),)


def next_in_line(c: Ctx, old: Obj | None, new: Obj | None) -> Iterable[str]:
    """The keys of a changed migration, and of the migration that is next for the same resource."""
    changed = new or old or {}
    return {name_of(one) for one in (changed, _turn(c, changed)) if one}


def _turn(c: Ctx, migration: Obj) -> Obj | None:
    return whose_turn(c.indexed(STORAGEVERSIONMIGRATIONS, _by_resource, resource_name(migration)))


@controller('storageversionmigrator', primary=STORAGEVERSIONMIGRATIONS, concerns=next_in_line)
async def reconcile(c: Ctx, key: str) -> Result | None:
    migration = c.get(STORAGEVERSIONMIGRATIONS, key)
    if migration is None or has_ended(migration):
        _works(c).pop(key, None)
    if migration is None or _turn(c, migration) is not migration:
        return None
    if not condition_is(migration, RUNNING):
        crd = await _crd_of(c, migration)
        if crd:
            said = Condition(MIGRATING, 'True', 'MigrationRunning', f'Migration {key} is running')
            await c.patch_status(CRDS, crd, with_condition(crd, said, c.now()))
        await _say(c, migration, Condition(RUNNING, 'True', 'MigrationRunning', 'The migration is running'))
    elif has_ended(migration):
        crd = await _crd_of(c, migration)
        if crd:
            await c.patch_status(CRDS, crd, crd_afterwards(crd, migration, c.now()))
        await _say(c, migration, Condition(RUNNING, 'False', 'MigrationCompleted', 'Migration completed'))
    else:
        try:
            return await _migrate(c, migration)
        except Impossible as e:
            await _say(c, migration, Condition(FAILED, 'True', 'StorageVersionMigrationFailed', str(e)))
    return None


def _works(c: Ctx) -> dict[str, Work]:
    works: dict[str, Work] = c.state.setdefault('works', {})
    return works


async def _migrate(c: Ctx, migration: Obj) -> Result | None:
    """Take the next step of a running migration. A new leader begins with a new list. Raises Impossible."""
    work = _works(c).get(name_of(migration))
    if work is None or work[0] != uid_of(migration):
        return await _list(c, migration)
    _, resource, left = work
    for _ in range(min(len(left), PATCHES_MAX)):
        name, namespace = left[-1]
        try:
            with contextlib.suppress(NotFound):
                await c.client.patch(resource, name, {}, namespace or None, field_manager=MANAGER)
        except ApiError as e:
            if e.code in FINAL_CODES:
                raise Impossible(f'migration encountered unhandled error: {e}') from e
            raise
        left.pop()
    if left:
        return Result(0)
    await _say(c, migration, Condition(SUCCEEDED, 'True', 'StorageVersionMigrationSucceeded', ''))
    return None


async def _list(c: Ctx, migration: Obj) -> Result:
    resource = await _resource_of(c, migration)
    if resource is None:
        if (c.now() - parse_time(migration['metadata']['creationTimestamp'])).total_seconds() < PATIENCE_S:
            return Result(LOOK_S)
        raise Impossible('resource does not exist in discovery')
    names = []
    async for page in list_pages(c.client, resource, metadata_only=True):
        names += [(name_of(obj), namespace_of(obj)) for obj in page.items]
    status = {'resourceVersion': page.resource_version, **status_of(migration)}
    await c.patch_status(STORAGEVERSIONMIGRATIONS, migration, status)
    _works(c)[name_of(migration)] = uid_of(migration), resource, names
    return Result(0)


async def _resource_of(c: Ctx, migration: Obj) -> Resource | None:
    """The migrated resource; None while it is not served. Raises Impossible."""
    for served in (await discover(c.client)).served:
        r = served.resource
        if r.qualified == resource_name(migration):
            if served.verbs.issuperset(VERBS):
                return r
            named = f'{r.group}/{r.version}, Resource={r.plural}'
            raise Impossible(f'resource "{named}" does not support discovery operations: [{" ".join(VERBS)}]')
    return None


async def _crd_of(c: Ctx, migration: Obj) -> Obj | None:
    try:
        return await c.client.get(CRDS, resource_name(migration))
    except NotFound:
        return None


async def _say(c: Ctx, migration: Obj, said: Condition) -> None:
    await c.patch_status(STORAGEVERSIONMIGRATIONS, migration, with_condition(migration, said, c.now()))
