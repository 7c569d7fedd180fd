"""PATCH: JSON patch, merge patch, strategic merge, apply; also through /status.

The patch is applied inside the registry's optimistic loop, to a fresh copy each time, so that concurrent patches of
different fields never lose each other.
"""

from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice
from typing import Any

import orjson

from kapi.errors import BadRequest, InvalidObject, TooLarge, UndecodableObject, UnsupportedMediaType
from kapi.flow.turns import PLACE_BYTES
from kapi.registry.alias import stored_kind, to_served, to_stored
from kapi.registry.broken import invalid
from kapi.registry.encoding import weigh
from kapi.registry.kind import Kind
from kapi.registry.options import FieldValidation, WriteOptions, cannot_unmarshal, write_options
from kapi.registry.write import MAIN_RESOURCE_RULES, draft_of
from kapi.schemas import decode, gojson, pruning
from kapi.schemas.decode import whole_numbers
from kapi.schemas.schema import STRICT_ERRORS_MAX, ObjectWithPairs
from kapi.server.bodies import note_size, read_body
from kapi.server.context import Context, Reply
from kapi.server.decoding import check_type, conform
from kapi.server.handlers.apply import apply
from kapi.server.handlers.get import namespace_of
from kapi.server.negotiation import JSON
from kapi.server.respond import entry_reply
from kcore.features import ungated
from kcore.meta import patch as patches
from kcore.meta.gvk import SECRETS
from kcore.meta.objects import Obj, name_of
from kcore.meta.typed import go_value, with_wrapped_numbers

JSON_PATCH = 'application/json-patch+json'
MERGE_PATCH = 'application/merge-patch+json'
STRATEGIC = 'application/strategic-merge-patch+json'
APPLY = 'application/apply-patch+yaml'
BUILT_IN = (JSON_PATCH, MERGE_PATCH, STRATEGIC, APPLY)
_UNDECODED = 'error decoding patch: '


async def patch(ctx: Context, kind: Kind) -> Reply:
    cached = ctx.server.cache.peek(ctx.server.registry.key(kind, ctx.info.namespace, ctx.info.name))
    if cached is not None and cached.size > PLACE_BYTES:  # even a small patch validates and encodes the whole object
        await ctx.server.fairness.loop_budget.large_writes.wait_for_budget(cached.size)
    if media_of(ctx) == APPLY:
        return await apply(ctx, kind)
    options = write_options(ctx.info.query, 'PatchOptions', ctx.user_agent)
    change = await read_patch(ctx, kind, options)
    write = ctx.write(options)
    # Sharing the rest with the stored pod saves its copy and every later comparison: a tenth of the request.
    write.replaces = shares = (
        kind.strategy.spares_equal_parts and write.rules is MAIN_RESOURCE_RULES and change.is_of_metadata()
    )

    async def transform(old: Obj) -> Obj:
        return to_stored(kind, await change(draft_of(old, ()) if shares else to_served(kind, old)))

    entry = await ctx.server.registry.update(
        stored_kind(kind), namespace_of(ctx, kind), ctx.info.name, transform, write
    )
    return entry_reply(ctx, kind, entry)


def media_of(ctx: Context) -> str:
    return ctx.raw.headers.get('Content-Type', '').partition(';')[0].strip().lower()


async def read_patch(ctx: Context, kind: Kind, options: WriteOptions, *, what: Kind | None = None) -> Patch:
    """The body as a function from the old object of `what` (default `kind`) to the new one, checked and decoded.

    Raises UnsupportedMediaType, BadRequest. The function also raises InvalidObject and TooLarge.
    """
    media = media_of(ctx)
    target = what or kind
    accepted = BUILT_IN if ctx.server.schemas.builtin(kind.resource) else (JSON_PATCH, MERGE_PATCH, APPLY)
    if media not in accepted:
        listed = ', '.join(accepted)
        raise UnsupportedMediaType(
            f'the body of the request was in an unknown format - accepted media types include: {listed}'
        )
    data = await read_body(ctx)
    note_size(ctx, data, JSON)
    try:
        loaded = orjson.loads(data)
    except orjson.JSONDecodeError:
        # Go takes some JSON that orjson refuses, such as broken UTF-8.
        if ctx.server.gates.is_enabled(ungated.PATCH_PARSED_FIRST) and gojson.syntax_error(data):
            raise BadRequest('invalid JSON patch') from None
        loaded = None
    return Patch(ctx, target, media, data, options.field_validation, loaded)


@dataclass(slots=True)
class Patch:
    """The body of a PATCH request, as a function from the stored object to the patched one."""

    ctx: Context
    kind: Kind
    media: str
    data: bytes
    validation: FieldValidation
    loaded: Any
    """The parsed `data`, for the first attempt. None afterwards, and if orjson refuses the data."""

    def is_of_metadata(self) -> bool:
        """Whether this is a merge patch that names nothing but the metadata. Ask before it is applied."""
        return type(self.loaded) is dict and self.loaded.keys() == {'metadata'}

    def __call__(self, old: Obj) -> Awaitable[Obj]:
        return self.ctx.server.worker.run(self.ctx.load, self._applied, old)

    def _applied(self, old: Obj) -> Obj:
        """Apply the patch to `old`.

        The body is parsed anew for each further attempt, because the result shares parts with it.
        """
        body: list[Any] | Obj
        if self.media == JSON_PATCH:
            body, strict = _operations(self.data, self.loaded)
        else:
            body, strict = _fields(self.data, self.loaded, self.media)
        self.loaded = None
        if self.validation == 'Warn':
            self.ctx.warnings += strict
        new = self._patched(old, body)
        try:
            return self._decoded(old, new, strict)
        except BadRequest as e:
            why = e.why if isinstance(e, UndecodableObject) else str(e)
        body = orjson.loads(self.data)
        if self.media == STRATEGIC:
            with suppress(BadRequest):
                node = self.ctx.server.schemas.node(self.kind.resource)
                return self._decoded(old, self._patched(old, with_wrapped_numbers(whole_numbers(body), node)), strict)
        shown = go_value(body) if self.media == STRATEGIC else orjson.dumps(new, option=orjson.OPT_SORT_KEYS).decode()
        is_secret = self.kind.resource == SECRETS  # a Status reaches the audit log and the history
        raise InvalidObject('', '', '', [invalid('patch', '<redacted>' if is_secret else shown, why)])

    def _patched(self, old: Obj, body: Any) -> Obj:
        try:
            if self.media == JSON_PATCH:
                refuses = self.ctx.server.gates.is_enabled(ungated.JSON_PATCH_NEEDS_OBJECT)
                new = patches.json_patch(old, body, keeps_root=not refuses)
                if self.ctx.load.is_heavy:  # its copies may have added a million values
                    weigh(new, old, self.ctx.load)
                return new
            if self.media == MERGE_PATCH:
                return dict(patches.merge_patch(old, body))
            new = patches.strategic_merge_patch(old, body, self.ctx.server.schemas.node(self.kind.resource))
        except patches.PatchTooLarge as e:
            raise TooLarge(f'Request entity too large: {e}') from e
        except patches.PatchFailed as e:
            raise InvalidObject.plain(patches.REJECTED) from e
        except patches.PatchError as e:
            raise BadRequest(str(e)) from e
        new['apiVersion'] = old['apiVersion']
        new['kind'] = old['kind']
        return new

    def _decoded(self, old: Obj, new: Obj, strict: list[str]) -> Obj:
        """Check the patched object against its schema, and normalise it. Raises BadRequest."""
        r = self.kind.resource
        if not new.get('apiVersion') or (self.kind.edition and not new.get('kind')):
            if self.kind.edition:
                raise BadRequest("Object 'Kind' is missing")
            return {'metadata': {}}  # upstream decodes nothing, and then misses the name
        own = {'apiVersion': r.api_version, 'kind': r.kind}
        if self.kind.edition:
            wrong = [invalid(k, new[k], f'must be {v}') for k, v in own.items() if new[k] != v]
            if wrong:
                raise InvalidObject(r.kind, r.group, name_of(old), wrong)
        check_type(self.kind, new)
        # Merge patches share what they leave alone, and that has passed the schema before.
        kept = {k: new[k] for k in ('spec', 'status') if old.get(k) and new.get(k) is old[k]}
        refused = ', '.join(strict) if self.validation == 'Strict' else ''
        rest: Obj = new | {k: {} for k in kept}
        meta = new.get('metadata')
        managed = meta.get('managedFields') if type(meta) is dict else None
        keeps_managers = managed and managed is old['metadata'].get('managedFields')
        if keeps_managers:
            rest['metadata'] = new['metadata'] | {'managedFields': None}
        fine = conform(self.ctx, self.kind, rest, self.validation, strict_error=refused)
        if keeps_managers:
            fine['metadata']['managedFields'] = managed
        return fine | kept


def _operations(data: bytes, loaded: Any) -> tuple[list[Any], list[str]]:
    """The operations of a JSON patch, and the strict decoding errors about unknown fields. Raises BadRequest."""
    body = loaded if type(loaded) is list else _parsed(data, list, '[]handlers.jsonPatchOp', _UNDECODED) or []
    unknown = []
    for i, operation in enumerate(body):
        if not isinstance(operation, dict | None):
            raise BadRequest(_UNDECODED + cannot_unmarshal(operation, 'value of type handlers.jsonPatchOp'))
        for key, value in (operation or {}).items():
            if key not in {'op', 'path', 'from', 'value'}:
                unknown.append(f'json patch unknown field "[{i}].{key}"')
            elif key != 'value' and not isinstance(value, str | None):
                raise BadRequest(_UNDECODED + cannot_unmarshal(value, f'struct field jsonPatchOp.{key} of type string'))
    return body, unknown[:STRICT_ERRORS_MAX]


def _fields(data: bytes, loaded: Any, media: str) -> tuple[Obj, list[str]]:
    """The fields of a merge patch, and the strict decoding errors about repeated keys. Raises BadRequest."""
    if media == MERGE_PATCH and data.strip() == b'null':
        raise BadRequest('Invalid JSON Patch')
    try:
        body = decode.parse_json(data, loaded)
    except decode.DecodeError as e:
        if _parsed(data, dict, 'map[string]interface {}', _UNDECODED if media == MERGE_PATCH else '') is not None:
            raise BadRequest(str(e)) from e
        return {}, []
    if not isinstance(body, ObjectWithPairs):
        return body, []
    return orjson.loads(data), list(islice(pruning.duplicates(body), STRICT_ERRORS_MAX))


def _parsed(data: bytes, form: type, go_type: str, prefix: str) -> Any:
    """Parse the body as a value of type `form`, or as null. Raises BadRequest."""
    try:
        body = orjson.loads(data)
    except orjson.JSONDecodeError as e:
        raise BadRequest(prefix + ('unexpected end of JSON input' if e.pos >= len(data) else str(e))) from None
    if body is not None and not isinstance(body, form):
        raise BadRequest(prefix + cannot_unmarshal(body, f'value of type {go_type}'))
    return body
