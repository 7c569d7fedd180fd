"""The points in a request at which fault rules act."""

from collections.abc import Awaitable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from kapi.errors import ApiError
from kapi.faults.rule import MatchedRequest
from kapi.history.notes import CURRENT_REQUEST_NOTE, OWN_WRITE
from kapi.registry.kind import Kind
from kapi.registry.listing import scope_of
from kapi.registry.options import ListOptions
from kapi.server.context import Context, Reply
from kapi.storage.base import KeyMissing, Versioned
from kapi.storage.cache import BEFORE_WRITE
from kapi.storage.codec import decode, encode


def before_request(ctx: Context) -> Awaitable[None] | None:
    """Apply the fault rules. This stage precedes flow control, so that a delayed request holds no seat."""
    if ctx.server.on_request is not None:
        ctx.server.on_request(ctx.request)
    faults = ctx.server.faults
    if not faults.rules:
        return None
    if any(rule.effective for rule in faults.rules):
        token = BEFORE_WRITE.set(_WriteGate(ctx))
        ctx.on_exit.append(partial(BEFORE_WRITE.reset, token))
    return faults.before_request(ctx.request)


def before_response(ctx: Context) -> Awaitable[None] | None:
    """Apply the fault rules that let the request be carried out first."""
    if not ctx.server.faults.rules or not isinstance(ctx.reply, Reply):
        return None
    gate = BEFORE_WRITE.get()
    writes = list(gate.writes.values()) if isinstance(gate, _WriteGate) else []
    return ctx.server.faults.before_response(ctx.request, ctx.new_name, writes)


def in_the_past(ctx: Context, kind: Kind, options: ListOptions) -> ListOptions:
    """The options of a list, set to an old revision if the client accepts any and a fault rule names one."""
    if options.resource_version != '0' or options.continue_:
        return options
    cache = ctx.server.cache
    kept = range(cache.resource(scope_of(kind, '')[0]).history.floor, cache.revision + 1)
    revision = ctx.server.faults.past_revision(ctx.request, kept)
    return replace(options, resource_version=str(revision), match='Exact', limit=0) if revision else options


class _WriteGate:
    """Applies the rules for effective writes to one request, once for each object that it is about to change."""

    def __init__(self, ctx: Context) -> None:
        self._ctx = ctx
        self.writes: dict[str, MatchedRequest] = {}
        """For the key of each such object, the request with the object's name."""
        self._refusal: ApiError | None = None

    async def __call__(self, key: str) -> None:
        ctx = self._ctx
        if ctx.kind is None or not key.startswith(scope_of(ctx.kind, '')[0]):
            return  # a side effect, such as the address of a Service
        if self._refusal is not None:  # the registry retries a write that failed on a cached object
            raise self._refusal
        if key not in self.writes:
            self.writes[key] = ctx.request.about(key.rpartition('/')[2])
            try:
                await ctx.server.faults.before_write(self.writes[key], partial(self._rewrite, key))
            except ApiError as e:
                self._refusal = e
                raise

    async def _rewrite(self, key: str) -> None:
        """Give an object a new resourceVersion and the same content, as a storage migration does."""
        author = CURRENT_REQUEST_NOTE.set(OWN_WRITE)
        try:
            with suppress(KeyMissing):
                await self._ctx.server.cache.update(key, _reordered)
        finally:
            CURRENT_REQUEST_NOTE.reset(author)


async def _reordered(stored: Versioned) -> bytes:
    """The same object in other bytes, because the store does not write an equal value."""
    obj = decode(stored.value, stored.rv)
    obj['metadata'] = dict(reversed(obj['metadata'].items()))
    return encode(obj)
