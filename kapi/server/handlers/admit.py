"""Admission of requests whose body is not a stored object: a Scale, an Eviction, a Binding, the options of an exec."""

from kapi.admission.chain import Attributes, Operation
from kapi.registry import metadata
from kapi.registry.kind import Kind
from kapi.registry.normal import normalise
from kapi.registry.options import WriteOptions
from kapi.registry.verbs.steps import mutate
from kapi.server.context import Context
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


def attributes_of(
    ctx: Context,
    kind: Kind,
    body: Resource,
    obj: Obj,
    *,
    name: str = '',
    old: Obj | None = None,
    operation: Operation = 'CREATE',
    options: WriteOptions | None = None,
) -> Attributes:
    """A request to `kind` whose body `obj` has the type `body`, as admission sees it."""
    return Attributes(
        operation,
        kind,
        ctx.info.namespace,
        name or ctx.info.name,
        obj,
        old,
        ctx.user,
        ctx.info.subresource,
        body,
        dry_run=options is not None and options.dry_run,
        warnings=ctx.warnings,
        annotations=ctx.annotations,
        request_options=options,
        load=ctx.load,
    )


async def mutate_new(ctx: Context, kind: Kind, body: Kind, obj: Obj, options: WriteOptions) -> Attributes:
    """Take the body of a POST through mutating admission, in place.

    The handler then validates it, and passes the result to validating admission.
    """
    name = metadata.set_namespace(body, obj, ctx.info.namespace).get('name', '')
    attributes = attributes_of(ctx, kind, body.resource, obj, name=ctx.info.name or name, options=options)
    write = ctx.write(options)
    if ctx.server.admission.matches_dynamic_plugin(attributes):
        normalise(body.under(ctx.server.gates), obj)
        if 'managedFields' not in obj['metadata']:
            await ctx.server.registry.ownership.record(body, obj, None, write)
    await mutate(ctx.server.admission, attributes, obj, write)
    return attributes
