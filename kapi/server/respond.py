"""Responses: one object or a Status in the form that was negotiated; compressed when large."""

import asyncio
import contextlib
import sys
import zlib
from collections.abc import AsyncIterator, Iterable
from http import HTTPStatus
from typing import Any

import aiohttp
import orjson
from aiohttp import HttpVersion11, web

from kapi.errors import NotAcceptable, headers_of, to_status
from kapi.registry import table
from kapi.registry.alias import served_entry
from kapi.registry.kind import Kind
from kapi.registry.options import query_flag, text
from kapi.schemas import protoencode
from kapi.schemas.sizes import is_heavy
from kapi.server import websockets
from kapi.server.connection import Connection, WireResponse
from kapi.server.context import Context, Parts, Reply
from kapi.server.negotiation import JSON, PARTIAL, PARTIAL_LIST, PROTOBUF, YAML, Form, Protobuf, error_form, negotiate
from kapi.storage.base import FutureRevision
from kapi.storage.codec import encode_wrapper
from kapi.storage.entries import CacheEntry
from kcore import goyaml
from kcore.features.gates import Gates
from kcore.meta.objects import Obj
from kcore.network.served_request import StreamRequest, http_date
from kcore.network.streamed import Streamed

INTERACTIVE_AGENTS = ('curl', 'Wget', 'Mozilla/5.0')
"""The User-Agents that get indented JSON, as upstream."""
PRETTY_BYTES_MAX = 1024 * 1024
"""Larger bodies are not indented."""
GZIP_BYTES_MIN = 128 * 1024
"""Smaller bodies are not worth compressing (upstream's figure)."""
GZIP_LEVEL = 1
LONG_BYTES = 128 * 1024
"""Other requests go on while a larger object is written as YAML or protobuf."""
WARNINGS_CHARS_MAX = 4_096
"""The length limit of all warnings of a response together (upstream's figure)."""
WARNING_CHARS_MAX = 256
"""The length to which each warning is cut when together they are too long (upstream's figure)."""
EVENT_WAIT_S = 0.01
"""On HTTP/2, the answer to a write waits at most this long for its event."""
_GZIP_WINDOW = 31
_STATUS_WITHOUT_TABLE = {
    ('apiregistration.k8s.io', 'apiservices'),
    ('apiextensions.k8s.io', 'customresourcedefinitions'),
    ('resource.k8s.io', 'devicetaintrules'),
    ('resource.k8s.io', 'resourceclaims'),
}
_REVIEW_GROUPS = {'authentication.k8s.io', 'authorization.k8s.io'}
_SERVER = f'Python/{sys.version_info.major}.{sys.version_info.minor} aiohttp/{aiohttp.__version__}'
"""The header `Server`, as aiohttp writes it in the other responses."""
_USUAL_STARTS = {
    (code, media): f'HTTP/1.1 {code} {HTTPStatus(code).phrase}\r\nContent-Type: {media}\r\n'
    for code in (200, 201, 404, 409)
    for media in (JSON, PROTOBUF)
}


def choose_form(ctx: Context, protobuf: Protobuf = 'anything') -> None:
    """Negotiate the response's form from the Accept header. Raises NotAcceptable."""
    info = ctx.info
    tables = _has_table(ctx)
    ctx.form = negotiate(websockets.accept(ctx.raw), watch=info.verb == 'watch', protobuf=protobuf, tables=tables)


def _has_table(ctx: Context) -> bool:
    """Whether the answer can be a Table. Upstream prints what can be listed, a scale, and most statuses."""
    info = ctx.info
    if info.subresource == 'status':
        return (info.group, info.plural) not in _STATUS_WITHOUT_TABLE
    if info.subresource:
        return info.subresource == 'scale'
    return info.group not in _REVIEW_GROUPS and (info.group, info.plural) != ('', 'bindings')


def narrow_form(ctx: Context, kind: Kind) -> None:
    """Negotiate the response's form again if the kind or the connection cannot carry protobuf. Raises NotAcceptable."""
    if websockets.wanted(ctx.raw):
        choose_form(ctx, 'nothing')
    elif not protoencode.can_encode(kind.resource.api_version, kind.resource.kind, ctx.server.gates):
        choose_form(ctx, 'metadata')


def dump(obj: Any, form: Form, gates: Gates) -> bytes:
    if form.media == JSON:
        return encode_wrapper(obj)
    return goyaml.dump(obj).encode() if form.media == YAML else protoencode.encode(obj, gates)


def shown(kind: Kind, obj: Obj, form: Form) -> Obj:
    """The object, or its metadata alone if the form asks for that."""
    return table.partial_metadata(kind, obj, form.version) if form.transform else obj


def protobuf_view(form: Form) -> str:
    """The key under which a cache entry keeps its protobuf encoding in this form."""
    return 'protobuf/metadata' if form.transform else 'protobuf'


def protobuf_message(kind: Kind, entry: CacheEntry, form: Form) -> bytes:
    """A served entry in protobuf, without the envelope. It is encoded once for all gets, lists and watches."""
    name = protobuf_view(form)
    return entry.view(
        name, lambda entry: protoencode.message(shown(kind, served_obj(kind, entry), form), kind.strategy.gates)
    )


def protobuf_body(kind: Kind, entry: CacheEntry, form: Form) -> bytes:
    named = (form.meta_version, PARTIAL) if form.transform else (kind.resource.api_version, kind.resource.kind)
    return protoencode.enveloped(*named, protobuf_message(kind, entry, form))


def in_form(ctx: Context, kind: Kind, obj: Obj) -> Obj:
    """One object as the client asked for it: whole, as its metadata, or as a Table."""
    if ctx.form.transform != 'Table':
        return shown(kind, obj, ctx.form)
    include = table.check_include(text(ctx.info.query, 'includeObject'))
    rv = obj['metadata'].get('resourceVersion')
    meta = {'resourceVersion': rv} if rv else {}
    now = ctx.as_of or ctx.server.env.clock.wall()
    return table.build_table(kind, [obj], now, include=include, meta=meta, version=ctx.form.version)


def obj_reply(ctx: Context, kind: Kind, obj: Obj, status: int = 200) -> Reply:
    """The response with one object that is not in the cache, such as a Scale, a review or the result of a dry run."""
    form = ctx.form
    if form.transform == PARTIAL_LIST:
        raise NotAcceptable(f'you requested {PARTIAL_LIST}, but the requested object is not a list ({obj["kind"]})')
    return Reply(dump(in_form(ctx, kind, obj), form, ctx.server.gates), status, form.content_type)


def entry_reply(ctx: Context, kind: Kind, entry: CacheEntry, status: int = 200) -> Reply:
    form = ctx.form
    entry = served_entry(kind, entry)
    if form.media == JSON and not form.transform:
        return Reply(_served(kind, entry), status, rv=entry.rv)
    is_long = entry.size > LONG_BYTES and form.transform != PARTIAL_LIST
    if is_long and form.media == YAML:
        return Reply(Parts(None, _yaml(in_form(ctx, kind, served_obj(kind, entry)))), status, form.content_type)
    if is_long and form.media == PROTOBUF and entry.rendered(protobuf_view(form)) is None:
        return Reply(Parts(None, _protobuf(ctx, kind, entry)), status, PROTOBUF, rv=entry.rv)
    if form.media == PROTOBUF and form.transform != PARTIAL_LIST:
        return Reply(protobuf_body(kind, entry, form), status, PROTOBUF, rv=entry.rv)
    return obj_reply(ctx, kind, served_obj(kind, entry), status)


async def _yaml(obj: Obj) -> AsyncIterator[bytes]:
    for piece in goyaml.dump_in_pieces(obj):
        if piece:
            yield piece.encode()
        await asyncio.sleep(0)


async def _protobuf(ctx: Context, kind: Kind, entry: CacheEntry) -> AsyncIterator[bytes]:
    await prepare_protobuf(ctx, kind, entry)
    yield protobuf_body(kind, entry, ctx.form)


async def prepare_protobuf(ctx: Context, kind: Kind, entry: CacheEntry) -> None:
    """Encode a large entry off the event loop, so that `protobuf_message` finds it in the cache."""
    name = protobuf_view(ctx.form)
    if entry.size > LONG_BYTES and entry.rendered(name) is None:
        ctx.load.is_heavy = is_heavy(entry.value)
        obj = shown(kind, served_obj(kind, entry), ctx.form)
        message = await ctx.server.worker.run(ctx.load, protoencode.message, obj, kind.strategy.gates)
        entry.view(name, lambda _: message)


def _served(kind: Kind, entry: CacheEntry) -> bytes:
    if entry.rv == 0:  # a dry-run create: nothing was written, so there is no version
        return entry.value
    return entry.raw


def served_obj(kind: Kind, entry: CacheEntry) -> Obj:
    return entry.glance() if entry.rv else entry.decoded


def error_reply(exc: BaseException) -> Reply:
    """A Status in JSON; `write_response` gives it the form that the client asked for."""
    body = to_status(exc)
    return Reply(orjson.dumps(body) + b'\n', body['code'], headers=headers_of(exc))


def error_text(exc: BaseException) -> Reply:
    """An error as plain text. When kubectl downloads a schema, it shows such a text, but no Status."""
    body = to_status(exc)
    return Reply(f'{body["message"]}\n'.encode(), body['code'], 'text/plain; charset=utf-8')


def not_found_text() -> Reply:
    return Reply(b'404 page not found\n', 404, 'text/plain; charset=utf-8', {'X-Content-Type-Options': 'nosniff'})


def warning_headers(messages: Iterable[str]) -> list[str]:
    """The values of the `Warning` headers, without duplicates.

    If they are too long together, long ones are cut and the last ones are left out.
    """
    texts = list(dict.fromkeys(m for m in messages if m))
    if sum(map(len, texts)) <= WARNINGS_CHARS_MAX:
        return [_warning(t) for t in texts]
    kept: list[str] = []
    size = 0
    for message in texts:
        if size >= WARNINGS_CHARS_MAX:
            break
        kept.append(_warning(message[:WARNING_CHARS_MAX]))
        size += min(len(message), WARNING_CHARS_MAX)
    return kept


def _warning(message: str) -> str:
    escaped = message.replace('\\', '\\\\').replace('"', '\\"').replace('\n', ' ').replace('\r', ' ')
    return f'299 - "{escaped}"'


async def write_response(ctx: Context, reply: Reply) -> WireResponse:
    """The HTTP response, compressed off the loop when it is large and the client takes gzip."""
    if reply.rv > ctx.server.cache.revision and isinstance(ctx.raw, StreamRequest):  # client-go chooses HTTP/2
        await _after_watchers(ctx, reply.rv)
    if isinstance(reply.body, Parts):
        return await _send(ctx, reply, reply.body, zipped=takes_gzip(ctx))
    if (reply.status >= HTTPStatus.BAD_REQUEST or ctx.form.media != JSON) and reply.content_type == JSON:
        _transcode(ctx, reply, reply.body)
    body = reply.body
    zipped = len(body) > GZIP_BYTES_MIN and takes_gzip(ctx)
    if 0 < len(body) <= PRETTY_BYTES_MAX and reply.content_type == JSON and wants_indentation(ctx):
        body = await ctx.server.env.disk.offload(_indented, body)
    answer = _usual(ctx, reply, body) if not zipped else None
    if answer is not None:
        return answer
    response = web.Response(status=reply.status)
    _head(ctx, reply, response, zipped=zipped)
    response.body = await ctx.server.env.disk.offload(_gzip, body) if zipped else body
    return response


async def _after_watchers(ctx: Context, rv: int) -> None:
    """Let the event of a write go out before its answer, as it mostly does upstream.

    Otherwise a Go controller begins its next pass with the old object in its cache, and its next update conflicts.
    """
    with contextlib.suppress(FutureRevision):
        await ctx.server.cache.reach(rv, within_s=EVENT_WAIT_S)


def _transcode(ctx: Context, reply: Reply, body: bytes) -> None:
    """Convert a Status or a review, which handlers always write as JSON, to the negotiated form.

    What cannot be converted stays JSON.
    """
    form = error_form(ctx.raw.headers.get('Accept', '')) if reply.status >= HTTPStatus.BAD_REQUEST else ctx.form
    if form.media != JSON and body:
        obj = orjson.loads(body)
        if protoencode.can_encode(obj.get('apiVersion', ''), obj.get('kind', ''), ctx.server.gates):
            with contextlib.suppress(AttributeError, TypeError, ValueError):  # a webhook's details of wrong types
                reply.body = dump(obj, form, ctx.server.gates)
                reply.content_type = form.media


def takes_gzip(ctx: Context) -> bool:
    return 'gzip' in ctx.raw.headers.get('Accept-Encoding', '')


def _usual(ctx: Context, reply: Reply, body: bytes) -> bytes | None:
    """Build a common response as bytes, without aiohttp's slower classes; None if the response needs them.

    On HTTP/2 it is sent at once.
    """
    raw = ctx.raw
    start = _USUAL_STARTS.get((reply.status, reply.content_type))
    if start is None or reply.headers or ctx.warnings or not ctx.audit_id.isprintable():
        return None
    if raw.method in {'HEAD', 'CONNECT'} or raw.version < HttpVersion11 or 'Upgrade' in raw.headers:
        return None
    if not isinstance(raw, StreamRequest):
        if not (isinstance(raw.protocol, Connection) and raw.keep_alive):
            return None
        more = ''
        for name, value in ctx.response_headers.items():
            more += f'{name}: {value}\r\n'
        return (
            f'{start}Audit-Id: {ctx.audit_id}\r\nCache-Control: no-cache, private\r\n{more}Content-Length: {len(body)}'
            f'\r\nDate: {http_date()}\r\nServer: {_SERVER}\r\n\r\n'
        ).encode() + body
    raw.stream.begin(
        [
            (b':status', b'%d' % reply.status),
            (b'content-type', reply.content_type.encode()),
            (b'audit-id', ctx.audit_id.strip().encode()),
            (b'cache-control', b'no-cache, private'),
            *[(name.lower().encode(), value.encode()) for name, value in ctx.response_headers.items()],
            (b'content-length', b'%d' % len(body)),
            (b'date', http_date().encode()),
        ]
    )
    raw.stream.end(body)
    return b''


async def _send(ctx: Context, reply: Reply, body: Parts, *, zipped: bool) -> web.StreamResponse:
    """Stream a long body. A client that stops reading is disconnected: its response pins old versions of objects."""
    response = Streamed(status=reply.status)
    _head(ctx, reply, response, zipped=zipped)
    response.content_length = None if zipped else body.size
    if ctx.raw.version < HttpVersion11:
        response.force_close()  # it has no chunked encoding
    server = ctx.server
    squeeze = zlib.compressobj(GZIP_LEVEL, zlib.DEFLATED, _GZIP_WINDOW) if zipped else None
    try:
        await response.prepare(ctx.raw)
        if ctx.raw.method == 'HEAD':
            return response
        await server.fairness.loop_budget.pieces.wait_for_budget()
        async for chunk in body.chunks:
            async with asyncio.timeout(server.config.request_timeout_s):
                await response.write(await server.env.disk.offload(squeeze.compress, chunk) if squeeze else chunk)
            del chunk  # not held while waiting
            await server.fairness.loop_budget.pieces.wait_for_budget()
        await response.write_eof(squeeze.flush() if squeeze else b'')
    except ConnectionResetError, TimeoutError:
        if ctx.raw.transport is not None:
            ctx.raw.transport.abort()
    return response


def _head(ctx: Context, reply: Reply, response: web.StreamResponse, *, zipped: bool) -> None:
    headers = response.headers
    headers['Content-Type'] = reply.content_type
    headers['Audit-Id'] = ctx.audit_id
    headers['Cache-Control'] = 'no-cache, private'
    for name, value in (*ctx.response_headers.items(), *reply.headers.items()):
        headers[name] = value
    for value in warning_headers(ctx.warnings):
        headers.add('Warning', value)
    if zipped:
        headers['Content-Encoding'] = 'gzip'
        headers['Vary'] = 'Accept-Encoding'


def wants_indentation(ctx: Context) -> bool:
    """Whether to indent JSON: as the `pretty` parameter says, and without it for browsers, curl and wget."""
    if 'pretty' in ctx.info.query:
        return query_flag(ctx.info.query, 'pretty')
    return ctx.raw.headers.get('User-Agent', '').startswith(INTERACTIVE_AGENTS)


def _indented(body: bytes) -> bytes:
    try:
        return orjson.dumps(orjson.loads(body), option=orjson.OPT_INDENT_2) + b'\n'
    except orjson.JSONEncodeError:  # see `encode_wrapper`
        return body


def _gzip(body: bytes) -> bytes:
    squeeze = zlib.compressobj(GZIP_LEVEL, zlib.DEFLATED, _GZIP_WINDOW)
    return squeeze.compress(body) + squeeze.flush()
