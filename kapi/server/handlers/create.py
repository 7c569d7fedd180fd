"""POST: create."""

from __future__ import annotations

from kapi import addons
from kapi.authz.union import Attributes
from kapi.errors import AlreadyExists, InvalidObject
from kapi.registry.alias import stored_kind, to_stored
from kapi.registry.kind import Kind
from kapi.registry.options import write_options
from kapi.registry.write import Write
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.respond import entry_reply
from kapi.storage.codec import clone, encode
from kapi.storage.entries import Entry
from kcore.meta.objects import Obj, name_of, namespace_of, uid_of


async def create(ctx: Context, kind: Kind) -> Reply:
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    obj = await read_object(ctx, kind, options)
    ctx.new_name = name_of(obj)
    write = ctx.write(options)
    namespace = ctx.info.namespace if kind.resource.namespaced else ''
    try:
        entry = await ctx.server.registry.create(stored_kind(kind), namespace, to_stored(kind, obj), write)
    except AlreadyExists as exists:
        entry = await _displace(ctx, kind, obj, write, exists)
    return entry_reply(ctx, kind, entry, 201)


async def _displace(ctx: Context, kind: Kind, obj: Obj, write: Write, exists: AlreadyExists) -> Entry:
    """Overwrite an untouched add-on object with the one that a user creates, if the user may update it.

    Otherwise raises `exists`.
    """
    r, registry, namespace, name = kind.resource, ctx.server.registry, namespace_of(obj), name_of(obj)
    stored = registry.cache.peek(registry.key(kind, namespace, name))
    if stored is None or not addons.is_untouched(stored.glance()):
        raise exists
    question = Attributes(ctx.user, 'update', r.group, r.version, r.plural, '', namespace, name)
    if (await ctx.server.authz.decide(question)).verdict != 'allow':
        raise exists

    async def transform(old: Obj) -> Obj:
        if not addons.is_untouched(old):
            raise exists
        new = clone(obj)
        new['metadata'] |= {'uid': uid_of(old), 'resourceVersion': old['metadata']['resourceVersion']}
        return new

    write.recorded = True  # by the attempt to create
    try:
        entry = await registry.update(kind, namespace, name, transform, write)
    except InvalidObject:  # it differs in a field that cannot change
        raise exists from None
    return Entry(entry.key, encode(obj), 0) if write.options.dry_run else entry
