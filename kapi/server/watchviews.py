"""The bytes of a watch's events. They are rendered once for all watchers that get the same events in the same form."""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache

import orjson

from kapi.registry import table
from kapi.registry.alias import served_entry
from kapi.registry.kind import Kind
from kapi.registry.options import text
from kapi.schemas import protoencode
from kapi.server.context import Context
from kapi.server.lists import CHUNK_BYTES
from kapi.server.negotiation import PARTIAL, PROTOBUF, Form
from kapi.server.respond import dump, protobuf_body, shown
from kapi.storage.codec import encode_wrapper
from kapi.storage.entries import CacheEntry, EntryRenderer, encode_watch_event
from kapi.storage.watchers import Deliveries, Delivery
from kcore.meta.objects import Obj

CHUNKS_KEPT = 8
COLUMNS = b'"columnDefinitions":'
WITHOUT_COLUMNS = {'columnDefinitions': None}


@dataclass(frozen=True, slots=True)
class View:
    """How this watch renders the objects of events. If `render` is None, it sends them as they are."""

    render: EntryRenderer | None
    name: str = ''
    """The view's cache key. Views of one resource that have the same name give the same bytes."""
    frame: Callable[[str, bytes], bytes] = encode_watch_event
    columns: list[Obj] | None = None
    """The column definitions of a view of Tables. Only the first event of a watch has them."""

    def event(self, kind: str, entry: CacheEntry) -> bytes:
        return self.frame(kind, entry.raw if self.render is None else self.render(entry))

    def with_columns(self, frames: bytes) -> bytes:
        """These frames of Tables, with the column definitions in the first."""
        return frames.replace(COLUMNS + b'null', COLUMNS + orjson.dumps(self.columns), 1)

    def chunk(self, deliveries: Deliveries, size: int) -> bytes:
        """The frames of these deliveries, whose objects have `size` stored bytes."""
        texts = _texts(deliveries) if size <= CHUNK_BYTES else {}
        if self.name not in texts:
            texts[self.name] = b''.join([self.event(delivery.type, delivery.entry) for delivery in deliveries])
        return texts[self.name]

    def chunks(self, deliveries: Sequence[Delivery]) -> Iterator[bytes]:
        """The frames in pieces of about CHUNK_BYTES, so that what waits for a slow reader is not copied as a whole."""
        start = size = 0
        for at, delivery in enumerate(deliveries):
            more = delivery.entry.size
            if size and size + more > CHUNK_BYTES:
                yield self.chunk(tuple(deliveries[start:at]), size)
                start = at
                size = 0
            size += more
        yield self.chunk(tuple(deliveries[start:]), size)


@lru_cache(CHUNKS_KEPT)
def _texts(deliveries: Deliveries) -> dict[str, bytes]:
    """The cache of the bytes rendered for these deliveries, by view. The other watchers of their group reuse them."""
    return {}


def _once(name: str, render: EntryRenderer) -> View:
    """A view that renders each entry once, under `name`, for all watchers."""
    return View(lambda entry: entry.view(name, render), name)


def notice(ctx: Context, kind: str, obj: Obj) -> bytes:
    """The frame of a bookmark or an error."""
    return (protoencode.watch_frame if ctx.form.media == PROTOBUF else encode_watch_event)(
        kind, dump(obj, ctx.form, ctx.server.gates)
    )


def view_of(ctx: Context, kind: Kind) -> View:
    form: Form = ctx.form
    if form.media == PROTOBUF:
        name = f'protobuf/{kind.resource.api_version}/{kind.edition}/{form.transform}/{form.version}'
        return View(lambda entry: protobuf_body(kind, served_entry(kind, entry), form), name, protoencode.watch_frame)
    if form.transform == 'Table':
        include = table.check_include(text(ctx.info.query, 'includeObject'))
        now = ctx.server.env.clock.wall

        def rows(entry: CacheEntry) -> bytes:
            meta = {'resourceVersion': str(entry.rv)}
            obj = served_entry(kind, entry).glance()
            whole = table.build_table(kind, [obj], now(), include=include, meta=meta, version=form.version)
            return encode_wrapper(whole | WITHOUT_COLUMNS)

        name = f'table/{kind.resource.api_version}/{kind.edition}/{form.version}/{include}'
        return replace(_once(name, rows), columns=table.definitions(kind))
    if form.transform == PARTIAL:
        name = f'partial/{kind.resource.api_version}/{kind.edition}/{form.version}'
        return _once(name, lambda entry: orjson.dumps(shown(kind, served_entry(kind, entry).glance(), form)))
    if kind.alias is not None or kind.conversion is not None:
        name = f'served/{kind.resource.api_version}/{kind.edition}'
        return _once(name, lambda entry: served_entry(kind, entry).raw)
    return View(None)
