"""GET: one object, or a list."""

from dataclasses import replace

from kapi.errors import BadRequest
from kapi.registry.kind import Kind
from kapi.registry.listing import await_fresh_cache, list_objects
from kapi.registry.options import ListOptions, text
from kapi.server.context import Context, Reply
from kapi.server.faults import in_the_past
from kapi.server.handlers.kubectl import read_options
from kapi.server.lists import list_reply
from kapi.server.respond import entry_reply
from kcore.contracts.programs import POD_SECURITY_HEADER
from kcore.meta.gvk import NAMESPACES


def namespace_of(ctx: Context, kind: Kind) -> str:
    return ctx.info.namespace if kind.resource.namespaced else ''


async def get(ctx: Context, kind: Kind) -> Reply:
    """Get one object. This also serves `/status`, which reads as the whole object."""
    version = text(ctx.info.query, 'resourceVersion')
    if version:
        if not version.isdecimal():
            raise BadRequest(f'resourceVersion: Invalid value: "{version}": invalid syntax')
        await await_fresh_cache(ctx.server.cache, ListOptions(resource_version=version))
    entry = await ctx.server.registry.get(
        kind, namespace_of(ctx, kind), ctx.info.name, any_version=bool(version), is_cache_fresh=ctx.is_cache_fresh
    )
    reply = entry_reply(ctx, kind, entry)
    settings = ctx.server.pod_security
    if settings.kind and kind.resource == NAMESPACES:
        words = settings.enforced_level(entry.glance()), *settings.exemptions.runtime_classes
        return replace(reply, headers={**reply.headers, POD_SECURITY_HEADER: ' '.join(words)})
    return reply


async def list_(ctx: Context, kind: Kind) -> Reply:
    options = read_options(ctx)
    if ctx.server.faults.rules:
        options = in_the_past(ctx, kind, options)
    listed = await list_objects(ctx.server.cache, kind, namespace_of(ctx, kind), options)
    return await list_reply(ctx, kind, listed)
