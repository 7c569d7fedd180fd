"""PATCH: JSON patch, merge patch, strategic merge, apply; also through /status.

The patch is applied inside the registry's optimistic loop, to a fresh copy each time, so that concurrent patches of
different fields never lose each other.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import orjson

from kapi.errors import BadRequest, InvalidObject, TooLarge, UnsupportedMediaType
from kapi.registry.alias import stored_kind, to_served, to_stored
from kapi.registry.broken import invalid
from kapi.registry.kind import Kind
from kapi.registry.options import WriteOptions, cannot_unmarshal, write_options
from kapi.server.bodies import parse_json, read_body
from kapi.server.context import Context, Reply
from kapi.server.decoding import check_type, conform
from kapi.server.handlers.apply import apply
from kapi.server.handlers.get import namespace_of
from kapi.server.respond import entry_reply
from kcore.meta import patch as patches
from kcore.meta.objects import Obj
from kcore.meta.typed import go_value

JSON_PATCH = 'application/json-patch+json'
MERGE_PATCH = 'application/merge-patch+json'
STRATEGIC = 'application/strategic-merge-patch+json'
APPLY = 'application/apply-patch+yaml'
BUILT_IN = (JSON_PATCH, MERGE_PATCH, STRATEGIC, APPLY)


async def patch(ctx: Context, kind: Kind) -> Reply:
    if media_of(ctx) == APPLY:
        return await apply(ctx, kind)
    options = write_options(ctx.info.query, 'PatchOptions', ctx.user_agent)
    change = await read_patch(ctx, kind, options)

    async def transform(old: Obj) -> Obj:
        return to_stored(kind, change(to_served(kind, old)))

    entry = await ctx.server.registry.update(
        stored_kind(kind), namespace_of(ctx, kind), ctx.info.name, transform, ctx.write(options)
    )  # fmt: skip
    return entry_reply(ctx, kind, entry)


def media_of(ctx: Context) -> str:
    return ctx.raw.headers.get('Content-Type', '').partition(';')[0].strip().lower()


async def read_patch(
    ctx: Context, kind: Kind, options: WriteOptions, *, what: Kind | None = None
) -> Callable[[Obj], Obj]:
    """The body as a function from the old object of `what` (default `kind`) to the new one, checked and decoded.

    Raises UnsupportedMediaType, BadRequest. The function also raises InvalidObject and TooLarge.
    """
    media, target = media_of(ctx), what or kind
    accepted = BUILT_IN if ctx.server.schemas.builtin(kind.resource) else (JSON_PATCH, MERGE_PATCH, APPLY)
    if media not in accepted:
        listed = ', '.join(accepted)
        raise UnsupportedMediaType(
            f'the body of the request was in an unknown format - accepted media types include: {listed}'
        )
    data = await read_body(ctx)

    def change(old: Obj) -> Obj:
        body = parse_json(data)  # anew for each attempt, because the result shares parts with it
        strict = _operations(body) if media == JSON_PATCH else _fields(body, media)
        try:
            if media == JSON_PATCH:
                new = patches.json_patch(old, body or [])
            elif media == MERGE_PATCH:
                new = patches.merge_patch(old, body)
            else:
                new = patches.strategic_merge_patch(old, body or {}, ctx.server.schemas.node(target.resource))
        except patches.PatchTooLarge as e:
            raise TooLarge(f'Request entity too large: {e}') from e
        except patches.PatchFailed as e:
            raise InvalidObject.plain(patches.REJECTED) from e
        except patches.PatchError as e:
            raise BadRequest(str(e)) from e
        # Merge patches share what they leave alone, and that has passed the schema before.
        kept = {k: new[k] for k in ('spec', 'status') if old.get(k) and new.get(k) is old[k]}
        try:
            check_type(target, new)
            fine = conform(ctx, target, new | {k: {} for k in kept}, options.field_validation, strict_error=strict)
        except BadRequest as e:
            why = str(e).partition(f'cannot be handled as a {target.resource.kind}: ')[2] or str(e)
            shown = go_value(parse_json(data)) if media == STRATEGIC else orjson.dumps(new).decode()
            raise InvalidObject('', '', '', [invalid('patch', shown, why)]) from e
        return fine | kept

    return change


def _operations(body: Any) -> str:
    """What a strict decoder says of the fields of a JSON patch. Raises BadRequest for a wrong type."""
    if body is not None and not isinstance(body, list):
        raise BadRequest(_cannot(body, 'value of type []handlers.jsonPatchOp'))
    unknown = []
    for i, operation in enumerate(body or ()):
        if operation is not None and not isinstance(operation, dict):
            raise BadRequest(_cannot(operation, 'value of type handlers.jsonPatchOp'))
        for key, value in (operation or {}).items():
            if key not in {'op', 'path', 'from', 'value'}:
                unknown.append(f'json patch unknown field "[{i}].{key}"')
            elif key != 'value' and not isinstance(value, str | None):
                raise BadRequest(_cannot(value, f'struct field jsonPatchOp.{key} of type string'))
    return ', '.join(unknown)


def _fields(body: Any, media: str) -> str:
    if body is None and media == MERGE_PATCH:
        raise BadRequest('Invalid JSON Patch')
    if body is not None and not isinstance(body, dict):
        text = _cannot(body, 'value of type map[string]interface {}')
        raise BadRequest(text if media == MERGE_PATCH else text.partition(': ')[2])
    return ''


def _cannot(value: Any, target: str) -> str:
    return f'error decoding patch: {cannot_unmarshal(value, target)}'
