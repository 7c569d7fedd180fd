"""Request bodies: read up to a limit, then JSON or YAML into a dict. Broken input is a 400 that says where."""

from typing import Any

import orjson
from aiohttp import web

from kapi.errors import BadRequest, TooLarge
from kapi.flow.turns import PLACE_BYTES
from kapi.schemas import decode, sizes
from kapi.schemas.schema import ObjectWithPairs
from kapi.server import yamlbody
from kapi.server.context import Context
from kapi.server.negotiation import JSON, YAML
from kcore.meta.objects import Obj
from kcore.network.served_request import HttpRequest, send_continue

BODY_BYTES_MAX = 3 * 1024 * 1024
"""Upstream's limit on a resource request body; beyond it is 413."""
QUICK_BYTES_MAX = 16 * 1024
"""The largest YAML or protobuf that is parsed on the event loop."""


async def read_body(ctx: Context) -> bytes:
    """Read the request's body. A large one then waits for its turn. Raises TooLarge as soon as the limit is passed."""
    data = await _read(ctx.raw)
    if len(data) > PLACE_BYTES:
        await ctx.server.fairness.loop_budget.large_writes.wait_for_budget(len(data))
    if ctx.audit.request_body:
        ctx.audit_body = data
    return data


async def _read(request: HttpRequest) -> bytes:
    content = request.content
    if content.is_eof() and content.exception() is None and content.total_bytes <= BODY_BYTES_MAX:
        return content.read_nowait()  # the usual body, which came with its head
    if (request.content_length or 0) > BODY_BYTES_MAX:
        raise TooLarge(f'Request entity too large: limit is {BODY_BYTES_MAX}')
    send_continue(request)
    chunks: list[bytes] = []
    size = 0
    try:
        async for chunk in content.iter_any():
            size += len(chunk)
            if size > BODY_BYTES_MAX:
                raise TooLarge(f'Request entity too large: limit is {BODY_BYTES_MAX}')
            chunks.append(chunk)
    except web.RequestPayloadError as e:
        raise BadRequest(f'the body of the request is broken: {" ".join(str(e).split())}') from None
    return chunks[0] if len(chunks) == 1 else b''.join(chunks)


def parse_json(data: bytes) -> Any:
    try:
        return orjson.loads(data)
    except orjson.JSONDecodeError as e:
        raise BadRequest(f"couldn't get version/kind; json parse error: {e}") from None


def parse_yaml(data: bytes) -> tuple[Any, str]:
    """Parse one YAML document into a JSON-like value and a strict parser's error about repeated keys.

    Raises BadRequest.
    """
    try:
        return _yaml(data)
    except yamlbody.NotYaml as e:
        raise BadRequest(f'error converting YAML to JSON: {e}') from None


def _yaml(data: bytes) -> tuple[Any, str]:
    found, repeated = yamlbody.read(data)
    return found, '\n  '.join(('yaml: unmarshal errors:', *repeated)) if repeated else ''


def yaml_value(data: bytes) -> tuple[Any, str]:
    """Parse YAML as Go converts it to JSON: with sorted keys, and 1 for 1.0.

    Otherwise as `parse_yaml`. Raises NotYaml.
    """
    plain = _plain_json(data)
    value, strict_error = _yaml(data) if plain is None else (plain, '')
    try:
        return _loaded(orjson.dumps(value, option=orjson.OPT_SORT_KEYS)), strict_error
    except TypeError as e:
        raise yamlbody.NotYaml(str(e)) from None


def _loaded(text: bytes) -> Any:
    """Parse the JSON that a YAML body has become. Raises TooManyValues."""
    sizes.check_values(text, 'the body')
    return orjson.loads(text)


def parse_object(data: bytes, media: str) -> tuple[Obj, str]:
    """Parse a body that must be one object. Returns it and the YAML error about repeated keys. Raises BadRequest."""
    plain = _plain_json(data) if media == YAML else None
    if plain is not None:
        return plain, ''
    value, strict_error = parse_yaml(data) if media == YAML else (parse_json(data), '')
    if media == YAML:
        try:
            value = _loaded(orjson.dumps(value, option=orjson.OPT_NON_STR_KEYS))
        except TypeError as e:
            raise BadRequest(f'error converting YAML to JSON: {e}') from None
    if not isinstance(value, dict):
        raise BadRequest(f"couldn't get version/kind; json parse error: expected an object, got {_json_name(value)}")
    return value, strict_error


def _plain_json(data: bytes) -> Obj | None:
    """Parse a YAML body as JSON, which is 100 times as fast; None unless it is JSON without repeated keys.

    kubectl sends such bodies when it applies. As in YAML, 1.0 becomes 1.
    """
    if not data.startswith(b'{'):
        return None
    sizes.check_values(data, 'the body')
    try:
        found = decode.parse_json(data)
    except decode.DecodeError:
        return None
    return None if isinstance(found, ObjectWithPairs) else decode.whole_numbers(found)


async def parsed(ctx: Context, data: bytes, media: str) -> tuple[Obj, str]:
    """Run `parse_object` as a step of the request."""
    note_size(ctx, data, media)
    return await ctx.server.worker.run(ctx.load, parse_object, data, media)


def note_size(ctx: Context, data: bytes, media: str) -> None:
    """Note whether a body makes its request heavy. JSON with too many values raises TooManyValues."""
    ctx.load.is_shallow = data.startswith(b'{') and sizes.is_shallow(data)
    if len(data) > sizes.HEAVY_VALUES:
        if media == JSON:
            ctx.load.is_heavy |= sizes.is_heavy(data)
            sizes.check_values(data, 'the body')
        else:
            ctx.load.is_heavy |= len(data) > QUICK_BYTES_MAX or sizes.is_heavy(data)


def _json_name(value: Any) -> str:
    names = {list: 'array', str: 'string', bool: 'boolean', type(None): 'null'}
    return names.get(type(value), 'number')
