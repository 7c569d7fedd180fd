"""`/scale`: get, put and patch an autoscaling/v1 Scale."""

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

from kapi.errors import Conflict, NotFound
from kapi.leniency import Leniency, LenientCase
from kapi.registry.kind import Kind, ScaleSubresource
from kapi.registry.metadata import check_name, check_uid, set_namespace
from kapi.registry.options import write_options
from kapi.registry.scale import (
    CUSTOM_SCALES,
    SCALE_KIND,
    apply_scale,
    check_readable,
    scale_of,
    take_managers,
    with_managers,
)
from kapi.registry.verbs.steps import mutate
from kapi.registry.write import WriteContext
from kapi.server.context import Context, Reply
from kapi.server.decoding import read_object
from kapi.server.handlers.admit import attributes_of
from kapi.server.handlers.apply import apply_options, decoded, read_part
from kapi.server.handlers.get import namespace_of
from kapi.server.handlers.patch import APPLY, media_of, read_patch
from kapi.server.respond import obj_reply, served_obj
from kapi.storage.codec import clone
from kapi.storage.entries import CacheEntry
from kcore.features import ungated
from kcore.meta.objects import Obj, name_of, uid_of


async def serve(scale: ScaleSubresource, ctx: Context, kind: Kind) -> Reply:
    return await {'get': get, 'update': update, 'patch': patch}[ctx.info.verb](ctx, kind, scale)


def _reply(ctx: Context, kind: Kind, scale: ScaleSubresource, entry: CacheEntry) -> Reply:
    shown = scale_of(kind, scale, served_obj(kind, entry))
    check_readable(scale, shown)
    return obj_reply(ctx, CUSTOM_SCALES if kind.edition else SCALE_KIND, shown)


async def get(ctx: Context, kind: Kind, scale: ScaleSubresource) -> Reply:
    entry = await ctx.server.registry.get(kind, namespace_of(ctx, kind), ctx.info.name)
    return _reply(ctx, kind, scale, entry)


async def update(ctx: Context, kind: Kind, scale: ScaleSubresource) -> Reply:
    options = write_options(ctx.info.query, 'UpdateOptions', ctx.user_agent)
    wanted = await read_object(ctx, kind, options, what=SCALE_KIND)

    async def replaced(_: Obj) -> Obj:
        return clone(wanted)

    try:
        return await _written(ctx, kind, scale, ctx.write(options), replaced)
    except NotFound:
        if not ctx.server.gates.is_enabled(ungated.MISSING_OBJECT_UID_IGNORED):
            set_namespace(kind, wanted, namespace_of(ctx, kind))
            check_name(wanted, ctx.info.name)
            check_uid(kind.resource, wanted, None)
        raise


async def patch(ctx: Context, kind: Kind, scale: ScaleSubresource) -> Reply:
    """Patch the Scale. An apply raises Conflict for replicas that another manager owns."""
    if media_of(ctx) != APPLY:
        options = write_options(ctx.info.query, 'PatchOptions', ctx.user_agent)
        change = await read_patch(ctx, kind, options, what=SCALE_KIND)
        return await _written(ctx, kind, scale, ctx.write(options), change)
    write = ctx.write(apply_options(ctx))
    write.operation = 'Apply'
    write.recorded = True
    config = await read_part(ctx, kind, write.options, what=SCALE_KIND)

    async def applied(before: Obj) -> Obj:
        merged = await ctx.server.registry.ownership.apply(SCALE_KIND, before, config, write)
        new = await ctx.server.worker.run(ctx.load, decoded, ctx, SCALE_KIND, merged)
        if kind.edition and new.get('spec') != before.get('spec'):  # upstream may accept one that changes nothing
            ctx.warnings.append(Leniency(LenientCase.CUSTOM_SCALE_APPLY))
        return new

    return await _written(ctx, kind, scale, write, applied)


async def _written(
    ctx: Context, kind: Kind, scale: ScaleSubresource, write: WriteContext, change: Callable[[Obj], Awaitable[Obj]]
) -> Reply:
    """Apply `change` to the object's Scale and store the result.

    Managed fields and admission see the Scale, not the object.
    """
    registry = ctx.server.registry
    namespace = namespace_of(ctx, kind)
    attributes = partial(attributes_of, ctx, kind, SCALE_KIND.resource, operation='UPDATE', options=write.options)

    async def transform(obj: Obj) -> Obj:
        before = with_managers(kind, scale, scale_of(kind, scale, obj), obj)
        wanted = await change(clone(before))
        set_namespace(kind, wanted, namespace)
        check_name(wanted, ctx.info.name)
        if ctx.info.verb != 'patch':
            check_uid(kind.resource, wanted, obj)
        await registry.ownership.record(SCALE_KIND, wanted, before, write)
        await mutate(registry.admission, attributes(wanted, old=before), wanted, write)
        if not kind.edition:
            _check_same_object(kind, wanted, obj)
        take_managers(kind, scale, wanted, obj)
        return apply_scale(kind, scale, wanted, obj)

    async def review(new: Obj, old: Obj) -> None:
        await registry.admission.validate(attributes(scale_of(kind, scale, new), old=scale_of(kind, scale, old)))

    parent = WriteContext(
        ctx.user, write.options, ctx.warnings, subresource='scale', recorded=True, admitted=True, review=review
    )
    return _reply(ctx, kind, scale, await registry.update(kind, namespace, ctx.info.name, transform, parent))


def _check_same_object(kind: Kind, wanted: Obj, obj: Obj) -> None:
    """Raise Conflict if the patch of a client or a webhook has given the Scale another uid."""
    given = wanted['metadata'].get('uid')
    if given and given != uid_of(obj):
        why = f'Precondition failed: UID in precondition: {given}, UID in object meta: {uid_of(obj)}'
        raise Conflict.of(replace(kind.resource, plural=f'{kind.resource.plural}/scale'), name_of(obj), why)
