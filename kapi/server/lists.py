"""The body of a list, in any form. A long one is rendered as the client reads it, so a response holds one chunk."""

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, zip_longest
from typing import Any

import orjson

from kapi.errors import NotAcceptable
from kapi.kinds.compare import without_fields
from kapi.registry import table
from kapi.registry.alias import served_entry
from kapi.registry.kind import Kind
from kapi.registry.listing import ListResult
from kapi.registry.options import text
from kapi.schemas import protoencode
from kapi.server.context import Context, Parts, Reply
from kapi.server.negotiation import JSON, PARTIAL, PARTIAL_LIST, PROTOBUF, YAML
from kapi.server.respond import (
    LONG_BYTES,
    PRETTY_BYTES_MAX,
    dump,
    prepare_protobuf,
    protobuf_message,
    protobuf_view,
    shown,
    wants_indentation,
)
from kapi.storage.codec import encode_wrapper
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import ENTRY_ROWS, cost_of, map_entries
from kcore import goyaml
from kcore.meta.objects import Obj
from kcore.pacing import Pacer

SLICE_ROWS = 200
"""The cost of the rendering that one place in the event loop's budget allows, in the unit of `kcore.steps`."""
ENCODING_FACTORS = {PROTOBUF: 2, YAML: 8}
"""How many times dearer than decoding an object it is to encode it in these media types."""
CHUNK_BYTES = 128 * 1024
"""About this much of a long list is joined and sent in one event-loop iteration."""


class Slices:
    """Paces the rendering of many objects for one response. Each slice also waits for its turn in flow control."""

    def __init__(self, ctx: Context) -> None:
        self._pieces = ctx.server.fairness.loop_budget.pieces
        self._factor = ENCODING_FACTORS.get(ctx.form.media, 1)
        self._pacer = Pacer()
        self._cost = 0

    async def spend(self, item: CacheEntry | Obj) -> None:
        """Count the rendering of an entry or of a small computed object, and wait if that ends a slice."""
        self._cost += self._factor * (cost_of(item) if isinstance(item, CacheEntry) else ENTRY_ROWS)
        if self._cost >= SLICE_ROWS:
            await self._pacer.spend(self._cost)  # flow control may grant several slices in one iteration
            await self._pieces.wait_for_budget()
            self._cost = 0


async def list_reply(ctx: Context, kind: Kind, listed: ListResult) -> Reply:
    meta: Obj = {'resourceVersion': str(listed.rv)}
    if listed.continue_ or (kind.edition and not ctx.form.transform):
        meta['continue'] = listed.continue_
    if listed.remaining:
        meta['remainingItemCount'] = listed.remaining
    entries = listed.entries if kind.alias is None else await map_entries(partial(served_entry, kind), listed.entries)
    if ctx.form.media == PROTOBUF:
        if ctx.audit.response_body:
            ctx.audit_reply = await list_reply(replace(ctx, form=replace(ctx.form, media=JSON)), kind, listed)
        name = protobuf_view(ctx.form)
        slices = Slices(ctx)
        for entry in [entry for entry in entries if entry.size > LONG_BYTES and entry.rendered(name) is None]:
            await prepare_protobuf(ctx, kind, entry)
            await slices.spend(entry)
        known = [entry.rendered(name) for entry in entries]
        messages = await _encoded(ctx, entries, lambda entry: protobuf_message(kind, entry, ctx.form), known)
        return _protobuf_reply(ctx, kind, messages, meta)
    if ctx.form.media != JSON or ctx.form.transform:
        return await _reply(ctx, kind, entries, CacheEntry.glance, meta)
    items = [entry.known_raw for entry in entries]  # shared with the cache
    if not all(items):
        items = await map_entries(lambda entry: entry.raw, entries)
    head = orjson.dumps(_empty_list(kind, meta))[:-2]
    tail = b']}'
    if not items:
        return Reply(head + tail)
    # Go leaves out the kind and apiVersion of built-in items. They are the first two fields, of one length in all.
    skip = 1 if kind.edition else items[0].index(b',', items[0].index(b',') + 1) + 1
    size = len(head) + sum(map(len, items)) + len(items) * (2 - skip) - 1 + len(tail)
    if size <= _whole_bytes_max(ctx):
        return Reply(b''.join((head, b'{', b',{'.join([item[skip:] for item in items]), tail)))
    return Reply(Parts(size, _chunks(head + b'{', items, b',{', tail, skip)))


async def objects_reply(ctx: Context, kind: Kind, objects: Sequence[Obj]) -> Reply:
    """The response to a list of computed objects, which are not in the store."""
    if ctx.form.media == PROTOBUF:
        form = ctx.form
        gates = ctx.server.gates
        unknown = [None] * len(objects)
        messages = await _encoded(ctx, objects, lambda obj: protoencode.message(shown(kind, obj, form), gates), unknown)
        return _protobuf_reply(ctx, kind, messages, {})
    return await _reply(ctx, kind, objects, lambda obj: obj, {})


def in_chunks(body: bytes, whole_bytes_max: int = PRETTY_BYTES_MAX) -> bytes | Parts:
    """A body as it should be sent. A long one goes in chunks, because encrypting it at once would stall others."""

    async def chunks() -> AsyncIterator[bytes]:
        for start in range(0, len(body), CHUNK_BYTES):
            yield body[start : start + CHUNK_BYTES]

    return body if len(body) <= whole_bytes_max else Parts(len(body), chunks())


def _empty_list(kind: Kind, meta: Obj) -> Obj:
    return {'kind': kind.list_kind, 'apiVersion': kind.resource.api_version, 'metadata': meta, 'items': []}


def _whole_bytes_max(ctx: Context) -> int:
    return PRETTY_BYTES_MAX if ctx.form.media == JSON and wants_indentation(ctx) else CHUNK_BYTES


async def _chunks(head: bytes, items: list[bytes], comma: bytes, tail: bytes, skip: int = 0) -> AsyncIterator[bytes]:
    """Join the items of a list into chunks of about CHUNK_BYTES. Each item loses its first `skip` bytes."""
    start = size = 0
    for at, length in enumerate(map(len, items)):
        if size > CHUNK_BYTES:
            yield _joined(head, items[start:at], comma, skip)
            head = comma
            start = at
            size = 0
        size += length
    yield _joined(head, items[start:], comma, skip) + tail


def _joined(head: bytes, items: list[bytes], comma: bytes, skip: int) -> bytes:
    pieces = [one[skip:] for one in items] if skip else items
    pieces[0] = head + pieces[0]  # not before the whole, which would copy it again
    return comma.join(pieces)


async def _encoded[T: CacheEntry | Obj](
    ctx: Context, items: Sequence[T], encode: Callable[[T], bytes], known: Sequence[bytes | None]
) -> list[bytes]:
    """Encode the items whose bytes are not `known`, letting other requests run in between."""
    messages = []
    slices = Slices(ctx)
    for item, found in zip(items, known, strict=True):
        messages.append(found or encode(item))
        if not found:
            await slices.spend(item)
    return messages


def _protobuf_reply(ctx: Context, kind: Kind, messages: Sequence[bytes], meta: Obj) -> Reply:
    """A list in protobuf.

    Its length comes first, so all items are encoded before any is sent. Their bytes are shared with the cache.
    """
    empty, _ = _layout(ctx, kind, meta)
    meta_field, item_field = (2, 1) if empty['apiVersion'] == 'meta.k8s.io/v1beta1' else (1, 2)
    raw_meta = protoencode.list_meta(meta, ctx.server.gates)
    parts = [protoencode.field_start(meta_field, len(raw_meta)), raw_meta]
    for raw in messages:
        parts += protoencode.field_start(item_field, len(raw)), raw
    size = sum(map(len, parts))
    head = protoencode.envelope_start(empty['apiVersion'], empty['kind'], size)
    tail = protoencode.ENVELOPE_END
    if size <= CHUNK_BYTES:
        return Reply(b''.join((head, *parts, tail)), content_type=PROTOBUF)
    return Reply(Parts(len(head) + size + len(tail), _chunks(head, parts, b'', tail)), content_type=PROTOBUF)


async def _reply[T: CacheEntry | Obj](
    ctx: Context, kind: Kind, items: Sequence[T], obj_of: Callable[[T], Obj], meta: Obj
) -> Reply:
    if ctx.form.transform == 'Table' and kind.list_columns is not None:
        kind = replace(kind, columns=kind.list_columns(kind, await _mapped(ctx, items, obj_of)))
    empty, show = _layout(ctx, kind, meta)
    order = kind.row_order
    if ctx.form.transform == 'Table' and order is not None:
        items = await _sorted(ctx, items, lambda item: order(obj_of(item)))
    if not items:
        if ctx.form.transform == PARTIAL_LIST:
            empty['items'] = None
        return Reply(dump(empty, ctx.form, ctx.server.gates), content_type=ctx.form.content_type)
    body = _Rendering(ctx, _fragments(ctx, empty, (show(obj_of(item)) for item in items)), items)
    await body.fill(_whole_bytes_max(ctx))
    return Reply(body.take() if body.is_done else Parts(None, body.chunks()), content_type=ctx.form.content_type)


async def _mapped[T: CacheEntry | Obj](ctx: Context, items: Sequence[T], function: Callable[[T], Any]) -> list[Any]:
    """Call a function on each item, letting other requests run in between, because it may decode an object."""
    results: list[Any] = []
    slices = Slices(ctx)
    for item in items:
        results.append(function(item))
        await slices.spend(item)
    return results


async def _sorted[T: CacheEntry | Obj](ctx: Context, items: Sequence[T], key: Callable[[T], Any]) -> list[T]:
    keys = await _mapped(ctx, items, key)
    return [items[i] for i in sorted(range(len(items)), key=keys.__getitem__)]


def _layout(ctx: Context, kind: Kind, meta: Obj) -> tuple[Obj, Callable[[Obj], Obj]]:
    """The empty list object, whose last field takes the items, and the function that renders an item.

    Raises NotAcceptable.
    """
    match ctx.form.transform:
        case 'Table':
            include = table.check_include(text(ctx.info.query, 'includeObject'))
            now = ctx.as_of or ctx.server.env.clock.wall()
            empty = table.build_table(kind, (), now, include=include, meta=meta, version=ctx.form.version)
            return empty, lambda obj: table.row(kind, obj, now, include, ctx.form.version)
        case transform if transform == PARTIAL_LIST:
            named = {'kind': PARTIAL_LIST, 'apiVersion': ctx.form.meta_version}
            return _empty_list(kind, meta) | named, lambda obj: shown(kind, obj, ctx.form)
        case '':
            omitted = () if kind.edition else ('kind', 'apiVersion')
            return _empty_list(kind, meta), lambda obj: without_fields(obj, *omitted)
    raise NotAcceptable(f'you requested {PARTIAL}, but the requested object is a list ({kind.list_kind})')


def _fragments(ctx: Context, empty: Obj, items: Iterable[Obj]) -> Iterator[Iterable[bytes]]:
    """The text of a non-empty list response, in one fragment for each item and one for the end. Each has pieces."""
    form = ctx.form
    if form.media == YAML:
        field = next(reversed(empty)).encode()
        before, _, after = dump(empty, form, ctx.server.gates).partition(field + b': []\n')
        before += field + b':\n'
        for item in items:
            yield chain((before,), map(str.encode, goyaml.dump_in_pieces([item])))
            before = b''
        yield (after,)
        return
    before = orjson.dumps(empty)[:-2]
    for item in items:
        yield before, encode_wrapper(item)
        before = b','
    yield (b']}',)


class _Rendering:
    """Collects the fragments of some items into chunks, and lets other requests run in between."""

    def __init__(self, ctx: Context, fragments: Iterator[Iterable[bytes]], items: Iterable[CacheEntry | Obj]) -> None:
        self._slices = Slices(ctx)
        self._fragments = zip_longest(fragments, items)
        self._pieces: Iterator[bytes] = iter(())
        """What is left of the current fragment."""
        self._buffer = bytearray()
        self.is_done = False

    async def fill(self, size: int) -> None:
        while True:
            for piece in self._pieces:
                self._buffer += piece
                if len(self._buffer) > size:
                    return
            fragment, item = next(self._fragments, (None, None))
            if fragment is None:
                self.is_done = True
                return
            self._pieces = iter(fragment)
            if item is not None:
                await self._slices.spend(item)

    def take(self) -> bytes:
        chunk = bytes(self._buffer)
        self._buffer = bytearray()
        return chunk

    async def chunks(self) -> AsyncIterator[bytes]:
        yield self.take()
        while not self.is_done:
            await self.fill(CHUNK_BYTES)
            yield self.take()
