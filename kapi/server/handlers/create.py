"""POST: create."""

from kapi.registry.alias import stored_kind, to_stored
from kapi.registry.kind import Kind
from kapi.registry.options import write_options
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.gap_cases import record_add_on
from kapi.server.handlers import builtins
from kapi.server.respond import entry_reply
from kcore.meta.objects import name_of


async def create(ctx: Context, kind: Kind) -> Reply:
    options = write_options(ctx.info.query, 'CreateOptions', ctx.user_agent)
    obj = await read_object(ctx, kind, options)
    ctx.new_name = name_of(obj)
    if ctx.server.faults.rules:
        await ctx.server.faults.before_create(ctx.request, ctx.new_name)
    write = ctx.write(options)
    rules = stored_kind(kind)
    namespace = ctx.info.namespace if kind.resource.namespaced else ''
    if await builtins.yields(ctx, rules, namespace, ctx.new_name):
        entry = await builtins.displace(ctx, rules, namespace, to_stored(kind, obj), write)
    else:
        entry = await ctx.server.registry.create(rules, namespace, to_stored(kind, obj), write)
    record_add_on(ctx, kind, entry)
    return entry_reply(ctx, kind, entry, 201)
