"""PUT: replace; also through /status."""

from kapi.errors import NotFound
from kapi.registry.alias import stored_kind, to_stored
from kapi.registry.kind import Kind
from kapi.registry.metadata import check_name, check_uid, set_namespace
from kapi.registry.options import write_options
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.handlers.apply import as_create, creates_missing, may_create
from kapi.server.handlers.get import namespace_of
from kapi.server.respond import entry_reply
from kapi.storage.codec import copies_for_attempts
from kcore.features import ungated
from kcore.meta.objects import Obj


async def update(ctx: Context, kind: Kind) -> Reply:
    """Replace an object. Raises NotFound, unless the kind creates on update (Lease, Event)."""
    options = write_options(ctx.info.query, 'UpdateOptions', ctx.user_agent)
    wanted = await read_object(ctx, kind, options)
    name = ctx.info.name
    namespace = namespace_of(ctx, kind)
    set_namespace(kind, wanted, namespace)
    check_name(wanted, name)
    write = ctx.write(options)
    write.replaces = True
    stored = to_stored(kind, wanted)
    rules = stored_kind(kind)
    versions = copies_for_attempts(stored)

    async def transform(old: Obj) -> Obj:
        new = next(versions)
        check_uid(rules.resource, new, old)
        return new

    try:
        entry = await ctx.server.registry.update(rules, namespace, name, transform, write)
    except NotFound:
        # Source: Store.Update in apiserver's registry/generic/registry/store.go.
        stored = next(versions)
        creates = kind.strategy.create_on_update and creates_missing(ctx, kind)
        if creates or not ctx.server.gates.is_enabled(ungated.MISSING_OBJECT_UID_IGNORED):
            check_uid(rules.resource, stored, None)
        if not creates:
            raise
        await may_create(ctx)
        stored['metadata'].pop('resourceVersion', None)
        if write.subresource:
            await ctx.server.registry.ownership.record(rules, stored, None, write)
            write.recorded = True
        entry = await ctx.server.registry.create(rules, namespace, stored, as_create(write))
        return entry_reply(ctx, kind, entry, 201)
    return entry_reply(ctx, kind, entry)
