"""Admission of requests whose body is not a stored object: a Scale, an Eviction, a Binding, the options of an exec."""

from __future__ import annotations

from kapi.admission.chain import Attributes, Operation
from kapi.registry.kind import Kind
from kapi.registry.options import WriteOptions
from kapi.server.context import Context
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj


async def admit(
    ctx: Context,
    kind: Kind,
    body: Resource,
    obj: Obj,
    *,
    name: str = '',
    old: Obj | None = None,
    operation: Operation = 'CREATE',
    options: WriteOptions | None = None,
) -> Obj:
    """Run admission on `obj`, which has the type `body`, as a request to `kind`.

    Returns the admitted object, or raises the refusal.
    """
    asked = Attributes(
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
    )
    await ctx.server.admission.mutate(asked)
    await ctx.server.admission.validate(asked)
    return obj
