"""GET …?watch=true: a stream of events, each a line of JSON or a frame of protobuf.

The stream begins with a look at the cache and a subscription in one step, so nothing falls between them. From then on
a watcher's whole work is to write frames, which it shares with its group. Too old a start is reported
inside the stream (HTTP 200, one ERROR event), because that is where reflectors look for it.
"""

import asyncio
import contextlib
import math
from collections.abc import Awaitable, Callable, Iterator, Sequence
from functools import partial

from aiohttp import web

from kapi.catchup.relay import CatchUpQuestion
from kapi.errors import BadRequest, Expired, InternalError, to_status
from kapi.registry.conversion import Conversion
from kapi.registry.kind import Kind
from kapi.registry.listing import await_fresh_cache, scope_of
from kapi.registry.options import ListOptions
from kapi.registry.selection import Selection, compile_selection
from kapi.schemas.builtin import empty_metadata
from kapi.server import audit, websockets
from kapi.server.context import Context
from kapi.server.gzipstream import GzipStream
from kapi.server.handlers import catchup
from kapi.server.handlers.get import namespace_of
from kapi.server.handlers.kubectl import read_options
from kapi.server.http2 import outlet_of, when_abandoned
from kapi.server.lists import CHUNK_BYTES, Slices
from kapi.server.negotiation import JSON, PROTOBUF
from kapi.server.respond import in_form, takes_gzip, warning_headers
from kapi.server.watchviews import WITHOUT_COLUMNS, View, notice, view_of
from kapi.server.websockets import Lines, Messages, Sink
from kapi.storage.base import Compacted
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import first_matches
from kapi.storage.watchers import (
    Deliveries,
    Delivery,
    EntryPredicate,
    WatchEnded,
    Watcher,
    WatchOverflow,
    replay_events,
)
from kcore import routine
from kcore.contracts.catchup import CATCH_UP_ANNOTATION
from kcore.contracts.continuity import RUNS_HEADER
from kcore.features.gates import RELEASE_HEADER
from kcore.meta.objects import Obj
from kcore.network.streamed import Streamed
from kcore.pacing import Pacer
from kcore.steps import PAUSE, ROW_BYTES

BOOKMARK_INTERVAL_S = 60.0
TIMEOUT_MIN_S = 1800
"""A watch without `timeoutSeconds` lasts between this and twice this, so that clients do not come back all at once."""
LONG_WATCH_S = 86_400
SEAT_S_MAX = 15.0
"""A watch loses its flow-control seat if its client takes longer than this to read the initial events."""
INITIAL_END = 'k8s.io/initial-events-end'


async def watch(ctx: Context, kind: Kind) -> web.StreamResponse:
    options = read_options(ctx)
    selection = compile_selection(kind, options)
    is_named_in_path = ctx.info.name and ctx.info.path.rstrip('/').endswith(f'/{ctx.info.name}')
    if is_named_in_path and selection.fields.requirements:
        _check_selected_name(ctx.info.name, selection)
    view = view_of(ctx, kind)
    name = ctx.info.name or selection.name
    prefix, scope = scope_of(kind, namespace_of(ctx, kind), name)
    if ctx.server.cache.is_stale:
        await ctx.server.cache.fresh()  # which refuses the watch, unless the store is back
    await ctx.server.cache.resource(prefix).prepare(selection.filter)
    await await_fresh_cache(ctx.server.cache, options)
    watcher, initial, failure = _subscribe(ctx, options, selection, prefix, scope)
    runs = ctx.server.cache.runs.header()  # before any await, during which the cache could be loaded again
    try:
        if initial:
            initial = await _initial_objects(kind.conversion, selection, initial)
        response = _opened(ctx, options, watcher, runs)
        try:
            audit.started(ctx, response.status)
            await response.prepare(ctx.raw)
            if failure is not None or watcher is None:
                await response.write(failure or b'')
            else:
                late = selection.matches if selection.asks else None
                stream = _Stream(ctx, kind, options, view=view, watcher=watcher, response=response, late=late)
                await stream.run(initial)
            await response.write_eof()
        except (InternalError, Expired) as e:  # a conversion webhook failed in the middle, or a fault was injected
            await response.write(notice(ctx, 'ERROR', to_status(e)))
            await response.write_eof()
        except ConnectionResetError, WatchOverflow:
            pass  # the client left, or was too slow and starts again
    finally:
        if watcher is not None:
            ctx.server.cache.unsubscribe(prefix, scope, watcher)
    return response.socket if isinstance(response, Messages) else response


def _check_selected_name(name: str, selection: Selection) -> None:
    """Raise BadRequest unless the field selector requires the name. Upstream sorts its terms, and takes the first."""
    names = (r.value for r in selection.fields.requirements if (r.field, r.op) == ('metadata.name', '='))
    if min(names, default='') != name:
        raise BadRequest("fieldSelector metadata.name doesn't match requested name")


def _opened(ctx: Context, options: ListOptions, watcher: Watcher | None, runs: str) -> Sink:
    if websockets.wanted(ctx.raw):
        return Lines(ctx.raw, on_left=watcher.wake if watcher is not None else None)
    media = JSON if ctx.form.media == JSON else f'{PROTOBUF};stream=watch'
    headers = {'Content-Type': media, 'Audit-Id': ctx.audit_id, 'Cache-Control': 'no-cache, private'}
    headers |= ctx.response_headers
    is_list = options.initial_events and options.bookmarks
    zipped = is_list and takes_gzip(ctx) and ctx.server.gates.is_enabled('WatchListCompression')
    response = GzipStream(ctx.server.env, headers) if zipped else Streamed(headers=headers)
    response.headers[RELEASE_HEADER] = ctx.server.gates.text
    response.headers[RUNS_HEADER] = runs
    for value in warning_headers(ctx.warnings):
        response.headers.add('Warning', value)
    response.enable_chunked_encoding()
    return response


def _subscribe(
    ctx: Context, options: ListOptions, selection: Selection, prefix: str, scope: str
) -> tuple[Watcher | None, list[CacheEntry], bytes | None]:
    """Subscribe, and return the watcher, the candidates for the initial events, and the frame of a failure.

    There is no await here, so that no change falls between the snapshot and the subscription.
    """
    cache = ctx.server.cache
    only = None if selection.asks else selection.filter
    wants_state = options.initial_events if options.initial_events is not None else options.version == 0
    start = cache.revision if wants_state else options.version or cache.revision
    try:
        watcher = cache.subscribe(prefix, scope, start, only)
    except Compacted as e:
        status = to_status(Expired(f'too old resource version: {start} ({e.oldest})'))
        return None, [], notice(ctx, 'ERROR', status)
    initial: list[CacheEntry] = []
    if wants_state:
        resource = cache.resource(prefix)
        initial = [resource.entries[key] for key in resource.candidates(scope, only)]
    watcher.progress = start
    return watcher, initial, None


async def _initial_objects(
    conversion: Conversion | None, selection: Selection, entries: list[CacheEntry]
) -> list[CacheEntry]:
    """The selected entries in the watch's version. Some selectors need the converted form, and so come last."""
    matches = selection.matches
    if matches is not None and not selection.asks:
        entries = await first_matches(matches, entries)
    if conversion is not None:
        entries = await conversion.served(entries)
    return await first_matches(matches, entries) if matches is not None and selection.asks else entries


class _Stream:
    """The part of a watch that writes events to the client."""

    def __init__(
        self,
        ctx: Context,
        kind: Kind,
        options: ListOptions,
        *,
        view: View,
        watcher: Watcher,
        response: Sink,
        late: EntryPredicate | None = None,
    ) -> None:
        self.ctx = ctx
        self.kind = kind
        self.options = options
        self.view = view
        self.watcher = watcher
        self.response = response
        self.late = late
        """A filter that must be applied after entries are converted to the watch's version."""
        self.loop = asyncio.get_running_loop()
        rng = ctx.server.env.rng
        timeout_s = options.timeout_s or rng.uniform(TIMEOUT_MIN_S, 2 * TIMEOUT_MIN_S)
        self.end = self.loop.time() + timeout_s
        self.bookmark_at = self.loop.time() + BOOKMARK_INTERVAL_S * rng.uniform(0.9, 1.1)
        self.due = min(self.end, self.bookmark_at)
        self._timer: routine.Timer | None = None
        self._question: CatchUpQuestion | None = None
        self._owes_columns = view.columns is not None
        self._labels = kind.resource.group, kind.resource.version, kind.resource.kind
        self._webhook = None if kind.conversion is None or kind.conversion.simple else kind.conversion

    async def run(self, initial: list[CacheEntry]) -> None:
        """Send events until the watch times out, or its watcher is ended.

        Raises ConnectionResetError if the client leaves, and Overflow if it is too slow.
        """
        transport = self.ctx.raw.transport
        self.watcher.on_cut = transport.abort if transport is not None else None
        when_abandoned(self.ctx.raw, self.watcher.cut)
        self._arm()
        ending = self.loop.call_at(self.end, self.watcher.wake)
        try:
            with self._seated():
                await self._write_initial(initial)
            initial.clear()  # else the watch would keep these versions in memory
            if type(self.response) is Streamed and not self._webhook:
                outlet = outlet_of(self.ctx.raw)
                if outlet:
                    self.watcher.push = partial(self._push, outlet)
            with (
                self.ctx.server.faults.watching(self.watcher, self.ctx.request),
                self.ctx.server.relay.serving(self, catchup.component_of(self.ctx)),
            ):
                await self._follow()
        except WatchOverflow:
            raise
        except WatchEnded:
            pass  # the response is completed, and the client watches again
        finally:
            self.watcher.push = None
            ending.cancel()
            if self._timer is not None:
                self._timer.cancel()

    def is_connected(self) -> bool:
        return catchup.is_connected(self.ctx)

    def ask(self, question: CatchUpQuestion) -> None:
        """Send a catch-up question to the watching component, after all events up to the question's revision."""
        self._question = question
        self.watcher.wake()

    async def _write_question(self) -> None:
        """Write the pending catch-up question as a bookmark, unless earlier events are still buffered."""
        while self._question is not None and self._sent_revision() >= self._question.revision:
            annotations = {CATCH_UP_ANNOTATION: f'{self._question.serial}/{self._question.revision}'}
            self._question = None
            await self._write(self._bookmark(self._sent_revision(), annotations))

    def _sent_revision(self) -> int:
        """The revision up to which all events have been sent. With an empty buffer, it is that of the cache."""
        return self.watcher.progress if self.watcher.pending else self.ctx.server.cache.revision

    @contextlib.contextmanager
    def _seated(self) -> Iterator[None]:
        """Hold the watch's flow-control seat during this block, for SEAT_S_MAX at most.

        Later events are charged to their writers.
        """
        if self.ctx.seat is None:
            yield
            return
        bound = self.loop.call_later(SEAT_S_MAX, self.ctx.seat.leave)
        try:
            yield
        finally:
            bound.cancel()
            self.ctx.seat.leave()

    def _write(self, frames: bytes) -> Awaitable[None]:
        if self._owes_columns:
            self._owes_columns = False
            frames = self.view.with_columns(frames)
        return self.response.write(frames)

    async def _write_initial(self, initial: list[CacheEntry]) -> None:
        pieces = self.ctx.server.fairness.loop_budget.pieces
        chunk: list[bytes] = []
        size = 0
        slices = Slices(self.ctx)
        for entry in initial:
            if self.view.render is not None:
                await slices.spend(entry)
            chunk.append(self.view.event('ADDED', entry))
            size += len(chunk[-1])
            if size > CHUNK_BYTES:
                await self._write(b''.join(chunk))
                await pieces.wait_for_budget()
                chunk = []
                size = 0
        if self.options.initial_events and self.options.bookmarks:
            chunk.append(self._bookmark(self.watcher.progress, {INITIAL_END: 'true'}))
        if chunk:
            await self._write(b''.join(chunk))

    async def _follow(self) -> None:
        write = self._write
        take = self.watcher.take
        time = self.loop.time
        transport = self.ctx.raw.transport
        cache = self.ctx.server.cache
        faults = self.ctx.server.faults
        pacer = Pacer()
        while cache.serves_watches:
            taken = await take()
            if taken and self._webhook is not None:
                taken = await self._convert(self._webhook, taken)
            if faults.active:
                disturbed = await faults.disturb(self.watcher, taken, self._is_open)
                if disturbed is None:
                    return
                taken = disturbed
            if taken:
                for number, chunk in enumerate(self.view.chunks(taken)):
                    await write(chunk)
                    if number:
                        await pacer.spend(PAUSE if self.view.render else len(chunk) // ROW_BYTES)
                self._note_sent(taken)
            elif transport is None or transport.is_closing():
                return  # the client left
            if self._question is not None:
                await self._write_question()
            # Also after events: the timer may have fired while they were written.
            if time() >= self.due and await self._is_over():
                return

    def _is_open(self) -> bool:
        """Whether the watch has time left, the server goes on, and the client has neither left nor been cut off."""
        return self.loop.time() < self.end and self.ctx.server.cache.serves_watches and self.is_connected()

    def _push(self, outlet: Callable[[bytes], bool], deliveries: Deliveries, size: int) -> bool:
        """Send events directly, without waking the watch's task, unless that could block.

        Returns whether they were sent.
        Not waking each watcher's task, and sharing its chunk, halve the server's time for an event with 500 watchers.
        """
        if size > CHUNK_BYTES or self._owes_columns or self.ctx.server.faults.active:
            return False
        try:
            chunk = self.view.chunk(deliveries, size)
        except Exception:  # `_follow` meets the error again, and it ends this watch alone
            return False
        is_sent = outlet(chunk)
        if is_sent:
            self._note_sent(deliveries)
        return is_sent

    def _note_sent(self, deliveries: Sequence[Delivery]) -> None:
        self.watcher.progress = deliveries[-1].event.rv
        self.ctx.server.metrics.watch_events[self._labels] += len(deliveries)

    async def _is_over(self) -> bool:
        """Send a bookmark if one is due, and return whether the watch's time is up. The end also gets a bookmark."""
        now = self.loop.time()
        ending = now >= self.end
        if self.options.bookmarks and (ending or now >= self.bookmark_at):
            await self._write(self._bookmark(self._sent_revision(), None))
        if now >= self.bookmark_at:
            self.bookmark_at = now + BOOKMARK_INTERVAL_S
        if not ending:
            self._arm()
        return ending

    async def _convert(self, conversion: Conversion, taken: list[Delivery]) -> list[Delivery]:
        """Make sure that every event can be rendered in this watch's version."""
        versions = (e for d in taken for e in (d.event.entry, d.event.gone, d.event.prev) if e is not None)
        await conversion.served(list(versions))
        return taken if self.late is None else replay_events(self.late, [d.event for d in taken])

    def _arm(self) -> None:
        # Also without bookmarks: a client that left is noticed when the stream wakes up.
        self.due = min(self.end, self.bookmark_at)
        # Some clients take a watch without bookmarks for broken, so only those of very long watches are routine work.
        settle_s = 0 if (self.options.timeout_s or 0) > LONG_WATCH_S else math.inf
        self._timer = routine.Timer(self.due - self.loop.time(), self.watcher.wake, settle_s)

    def _bookmark(self, rv: int, annotations: dict[str, str] | None) -> bytes:
        r = self.kind.resource
        meta: Obj = {'resourceVersion': str(rv), **empty_metadata(self.ctx.server.gates)}
        if annotations:
            meta['annotations'] = annotations
        obj = {'kind': r.kind, 'apiVersion': r.api_version, 'metadata': meta}
        shown = in_form(self.ctx, self.kind, obj)
        return notice(self.ctx, 'BOOKMARK', shown if self.view.columns is None else shown | WITHOUT_COLUMNS)
