"""A create that meets a built-in object replaces it, and the deletion of a replacement brings it back.

Irreversible: both steps follow a linearizable read, and are conditional writes.
"""

from dataclasses import replace

from kapi import addons
from kapi.authn.user import API_SERVER_USER
from kapi.authz import policy
from kapi.authz.union import AccessRequest
from kapi.errors import AlreadyExists
from kapi.registry.builtins import ReplacementRules
from kapi.registry.catalog import key_prefix
from kapi.registry.deletion import check_preconditions
from kapi.registry.kind import Kind
from kapi.registry.metadata import check_no_version, drop_system_fields, set_namespace
from kapi.registry.options import DeleteOptions, WriteOptions
from kapi.registry.write import WriteContext
from kapi.server.context import Context
from kapi.storage.codec import clone, encode
from kapi.storage.entries import CacheEntry
from kcore.meta.objects import Obj, annotations_of, key_of, name_of, namespace_of, uid_of


async def yields(ctx: Context, kind: Kind, namespace: str, name: str) -> bool:
    """Whether an untouched built-in object has this name, and the user may update it."""
    r = kind.resource
    stored = await _built_in_or_replacement(ctx, kind, namespace, name)
    if stored is None or not addons.is_untouched(stored):
        return False
    question = AccessRequest(ctx.user, 'update', r.group, r.version, r.plural, '', namespace, name)
    return (await ctx.server.authz.decide(question)).verdict == 'allow'


async def displace(ctx: Context, kind: Kind, namespace: str, obj: Obj, write: WriteContext) -> CacheEntry:
    """Overwrite a built-in object with a new one. Raises AlreadyExists if a user has changed it meanwhile."""
    drop_system_fields(set_namespace(kind, obj, namespace))
    if not write.options.dry_run:
        check_no_version(obj['metadata'])
    await _record(ctx, kind, obj, write)
    obj['metadata']['annotations'] = {**annotations_of(obj), addons.REPLACES_ANNOTATION: 'true'}

    async def transform(old: Obj) -> Obj:
        if not addons.is_untouched(old):
            raise AlreadyExists.of(kind.resource, name_of(obj))
        return in_place_of(old, obj)

    entry = await ctx.server.registry.update(kind, namespace, name_of(obj), transform, write)
    return CacheEntry(entry.key, encode(entry.obj), 0) if write.options.dry_run else entry


async def delete(
    ctx: Context, kind: Kind, where: tuple[str, str], options: DeleteOptions, write: WriteContext
) -> tuple[CacheEntry, bool]:
    """Delete an object, or restore the built-in object that it has replaced. `where` is the namespace and the name."""
    registry = ctx.server.registry
    stored = await _built_in_or_replacement(ctx, kind, *where) if where[0] in addons.NAMESPACES else None
    wanted = None if stored is None else _replaced_by(ctx, kind, stored)
    if stored is None or wanted is None:
        return await registry.delete(kind, *where, options, write)
    trial = replace(write, options=WriteOptions(dry_run=True))
    entry, _ = await registry.delete(kind, *where, replace(options, dry_run=True), trial)
    kept = '; its custom resources are kept' if kind.resource.kind == 'CustomResourceDefinition' else ''
    ctx.warnings.append(f'the built-in {kind.resource.kind} {where[1]} takes the place of the deleted one{kept}')
    if not options.dry_run:
        await _restore(ctx, kind, wanted, replace(options, uid=uid_of(stored)))
    return entry, True


async def _built_in_or_replacement(ctx: Context, kind: Kind, namespace: str, name: str) -> Obj | None:
    """The object that has this name now, if the cache has a built-in object or its replacement there.

    Each turns into the other, so the cache must catch up before it says which. Other objects need no round trip.
    """
    cache = ctx.server.cache
    key = ctx.server.registry.key(kind, namespace, name)
    cached = cache.peek(key)
    if cached is None or not (
        addons.is_built_in(cached.glance()) or addons.REPLACES_ANNOTATION in annotations_of(cached.glance())
    ):
        return None
    await cache.fresh()
    stored = cache.peek(key)
    return stored.obj if stored is not None else None


def in_place_of(old: Obj, obj: Obj) -> Obj:
    """A copy of a new object that can be written as an update of `old`."""
    new = clone(obj)
    new['metadata'] |= {'uid': uid_of(old), 'resourceVersion': old['metadata']['resourceVersion']}
    return new


async def _record(ctx: Context, kind: Kind, obj: Obj, write: WriteContext) -> None:
    """Make the writer the only manager of the object, as a create does."""
    obj.pop('status', None)
    kind.strategy.default(obj)
    await ctx.server.registry.ownership.record(kind, obj, None, write)
    write.recorded = write.replaces = True


def _replaced_by(ctx: Context, kind: Kind, stored: Obj) -> Obj | None:
    """The built-in object that `stored` has replaced. None also for those that a control loop creates again."""
    mark = annotations_of(stored).get(addons.REPLACES_ANNOTATION)
    if not mark:
        return None
    known = [obj for name in ctx.server.config.chosen_addons for obj in addons.objects(name)]
    known += [obj for obj in policy.default_objects(ctx.server.gates) if name_of(obj) == policy.METRICS_READER]
    found = next((obj for obj in known if (obj['kind'], key_of(obj)) == (stored['kind'], key_of(stored))), None)
    if found is None:
        return None
    entries = ctx.server.cache.resource(key_prefix(kind.resource)).entries.values()
    others = (entry.obj for entry in entries if name_of(entry.obj) != name_of(stored))
    return addons.marked(found, others, default=mark == 'default') | {'apiVersion': kind.resource.api_version}


async def _restore(ctx: Context, kind: Kind, wanted: Obj, options: DeleteOptions) -> None:
    """Overwrite a replacement with the built-in object. Raises Conflict unless the preconditions still hold."""
    env = ctx.server.env
    wanted = clone(wanted)
    rules = ReplacementRules((env.new_uid(), env.clock.wall()))
    write = WriteContext(API_SERVER_USER, WriteOptions(field_manager=addons.ADDON_MANAGER), rules=rules, admitted=True)
    await _record(ctx, kind, wanted, write)

    async def transform(old: Obj) -> Obj:
        check_preconditions(kind, old, options)
        return in_place_of(old, wanted)

    await ctx.server.registry.update(kind, namespace_of(wanted), name_of(wanted), transform, write)
