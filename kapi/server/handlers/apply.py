"""Server-side apply: PATCH with `application/apply-patch+yaml`. Creates what is missing, merges what is there."""

from dataclasses import replace

from kapi import addons
from kapi.authz.union import AccessRequest, forbidden
from kapi.errors import AlreadyExists, BadRequest, Conflict, NotFound
from kapi.registry.alias import stored_kind, to_served, to_stored
from kapi.registry.encoding import weigh
from kapi.registry.kind import Kind
from kapi.registry.metadata import check_name
from kapi.registry.options import WriteOptions, write_options
from kapi.registry.write import MAIN_RESOURCE_RULES, WriteContext
from kapi.server.bodies import parsed, read_body
from kapi.server.context import Context, Reply
from kapi.server.decoding import conform
from kapi.server.gap_cases import record_add_on
from kapi.server.handlers.builtins import in_place_of
from kapi.server.handlers.get import namespace_of
from kapi.server.negotiation import YAML
from kapi.server.respond import entry_reply
from kapi.storage.codec import clone
from kcore.features import ungated
from kcore.meta.objects import Obj
from kcore.meta.typed import joined, misfits, with_wrapped_numbers

_OPTIONAL_METADATA = frozenset(('labels', 'annotations', 'finalizers', 'ownerReferences', 'generateName'))
CREATE_RACES_MAX = 5
"""How often an apply retries while the object keeps appearing and vanishing between its create and its update."""


async def apply(ctx: Context, kind: Kind) -> Reply:
    """Serve a server-side apply. Raises Conflict for fields of other managers, unless forced."""
    options = apply_options(ctx)
    creates = creates_missing(ctx, kind)
    config = await (_read_config(ctx, kind, options) if creates else read_part(ctx, kind, options, what=kind))
    write = ctx.write(options)
    write.operation = 'Apply'
    write.recorded = True
    write.replaces = True
    rules = stored_kind(kind)
    registry = ctx.server.registry
    namespace = namespace_of(ctx, kind)
    name = ctx.info.name

    async def transform(old: Obj | None) -> Obj:
        if old is not None and ctx.hides_built_ins and addons.is_untouched(old):
            return in_place_of(old, await transform(None))
        if old is not None and kind.definition is not None:
            ctx.warnings += ctx.server.custom.report_managers(kind.definition, old)
        merged = await registry.ownership.apply(kind, old and to_served(kind, old), config, write)
        if kind.definition is not None:
            meta = merged['metadata']
            write.has_empty_metadata = not all(map(meta.get, _OPTIONAL_METADATA.intersection(meta)))
            write.needs_pruning = kind.definition.schemas[kind.resource.api_version].embeds
        weigh(merged, old, ctx.load)
        return to_stored(kind, await ctx.server.worker.run(ctx.load, decoded, ctx, kind, merged))

    for _ in range(CREATE_RACES_MAX):
        try:
            return entry_reply(ctx, kind, await registry.update(rules, namespace, name, transform, write))
        except NotFound:
            if not creates:
                raise
        await may_create(ctx)
        fresh = await transform(None)
        uid = fresh['metadata'].get('uid')
        if uid:
            why = f'uid mismatch: the provided object specified uid {uid}, and no existing object was found'
            raise Conflict.of(kind.resource, name, why)
        check_name(fresh, name)
        fresh['metadata'].pop('resourceVersion', None)
        try:
            created = await registry.create(rules, namespace, fresh, as_create(write))
        except AlreadyExists:
            continue
        record_add_on(ctx, kind, created)
        return entry_reply(ctx, kind, created, 201)
    raise AlreadyExists.of(kind.resource, name)


def apply_options(ctx: Context) -> WriteOptions:
    """The write options of an apply. Raises InvalidObject without a field manager."""
    return write_options(ctx.info.query, 'PatchOptions', ctx.user_agent, applies=True)


async def read_part(ctx: Context, kind: Kind, options: WriteOptions, *, what: Kind) -> Obj:
    """Read the applied configuration of type `what` for a subresource of `kind`.

    If the body is invalid and the object is missing too, this raises NotFound rather than BadRequest.
    """
    try:
        return await _read_config(ctx, what, options)
    except BadRequest:
        await ctx.server.registry.get(stored_kind(kind), namespace_of(ctx, kind), ctx.info.name)
        raise


async def _read_config(ctx: Context, kind: Kind, options: WriteOptions) -> Obj:
    """The configuration as it was sent, with its nulls and zeros. Raises BadRequest."""
    config, strict_error = await parsed(ctx, await read_body(ctx), YAML)
    r = kind.resource
    if (config.get('apiVersion'), config.get('kind')) != (r.api_version, r.kind):
        group, _, version = str(config.get('apiVersion') or '').rpartition('/')
        raise BadRequest(f'invalid object type: {group}/{version}, Kind={config.get("kind") or ""}')
    meta = config.get('metadata')
    if isinstance(meta, dict) and meta.get('managedFields') is not None:
        raise BadRequest('metadata.managedFields must be nil')
    await ctx.server.worker.run(ctx.load, _check_fit, ctx, kind, config)
    if strict_error and options.field_validation == 'Strict':
        what = 'patch' if ctx.server.gates.is_enabled(ungated.PATCH_PARSED_FIRST) else 'YAML'
        raise BadRequest(f'error strict decoding {what}: error converting YAML to JSON: {strict_error}')
    if strict_error and options.field_validation == 'Warn':
        ctx.warnings += strict_error.split('\n  ')[1:]
    return config


def decoded(ctx: Context, kind: Kind, merged: Obj) -> Obj:
    """A normalised copy of the merged object, for the registry.

    A custom resource keeps its nulls, which validation may refuse.
    """
    if kind.edition:
        new = clone(merged)
        return new | conform(ctx, kind, {key: new[key] for key in ('apiVersion', 'kind', 'metadata')}, 'Ignore')
    try:
        return conform(ctx, kind, clone(merged), 'Ignore')
    except BadRequest:
        return conform(ctx, kind, with_wrapped_numbers(merged, ctx.server.schemas.node(kind.resource)), 'Ignore')


def _check_fit(ctx: Context, kind: Kind, config: Obj) -> None:
    """Raise BadRequest unless all of the configuration fits the schema, because an apply never prunes."""
    some_keys = ctx.server.gates.is_enabled(ungated.PARTIAL_KEYS_IN_APPLY)
    errors = misfits(config, ctx.server.schemas.node(kind.resource), some_keys=some_keys)
    if errors:
        r = kind.resource
        meta = config['metadata'] if isinstance(config.get('metadata'), dict) else {}
        who = f'{meta.get("namespace", "")}/{meta.get("name", "")}; {r.group}/{r.version}, Kind={r.kind}'
        raise BadRequest(f'failed to create typed patch object ({who}): {joined(errors)}')


def creates_missing(ctx: Context, kind: Kind) -> bool:
    """Whether a write to the request's path can create its object."""
    return not ctx.info.subresource or (ctx.info.subresource == 'status' and kind.strategy.create_through_status)


def as_create(write: WriteContext) -> WriteContext:
    """The write without its subresource, so that no create escapes the admission of its resource."""
    return replace(write, subresource='', rules=MAIN_RESOURCE_RULES)


async def may_create(ctx: Context) -> None:
    """Raise Forbidden unless the user may create the object, as a PUT or PATCH of a missing object requires."""
    info = ctx.info
    question = AccessRequest(ctx.user, 'create', info.group, info.version, info.plural, '', info.namespace, info.name)
    if (await ctx.server.authz.decide(question)).verdict != 'allow':
        raise forbidden(question)
