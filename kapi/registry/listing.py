"""Lists: which version, which objects, which page. Answers come from the cache, as far as its history reaches.

A continue token names the version and the last key of the page before. Source of rules and texts: apiserver
pkg/storage/continue.go, storage/etcd3/errors.go.
"""

import base64
import binascii
from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial

import orjson

from kapi.errors import BadRequest, Expired, TooLargeVersion
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.registry.options import ListOptions
from kapi.registry.selection import Selection, compile_selection
from kapi.storage.base import Compacted, FutureRevision
from kapi.storage.cache import Cache
from kapi.storage.entries import CacheEntry
from kapi.storage.resource import ResourceCache
from kapi.storage.scans import ENTRY_ROWS, cost_of, first_matches
from kapi.storage.watchers import EntryPredicate
from kcore.features import ungated
from kcore.pacing import Pacer

PAGE_READ_FACTOR = 4
"""A page of an old version that is filtered by a selector reads this many times its limit at once."""
CONTINUE_CHARS_MAX = 4_096
"""A longer continue token gets 400."""

EXPIRED_CONTINUE = (
    'The provided continue parameter is too old to display a consistent list result. You can start a new list without '
    'the continue parameter, or use the continue token in this response to retrieve the remainder of the results. '
    'Continuing with the provided token results in an inconsistent list - objects that were created, modified, or '
    'deleted between the time the first chunk was returned and now may show up in the list.'
)


@dataclass(frozen=True, slots=True)
class ListResult:
    entries: Sequence[CacheEntry]
    rv: int
    continue_: str = ''
    remaining: int | None = None


@dataclass(slots=True)
class _Range:
    resource: ResourceCache
    scope: str
    narrowed: str
    """The key prefix to read, or the one key that the field selector names."""
    selection: Selection
    convert_first: Callable[[Sequence[CacheEntry]], Awaitable[list[CacheEntry]]] | None = None
    """The conversion of the candidates, if the selection needs their converted form."""


def scope_of(kind: Kind, namespace: str, name: str | None = None) -> tuple[str, str]:
    """The resource's key prefix, and the prefix or key that a list or watch covers."""
    prefix = key_prefix(kind.storage or kind.resource)
    scope = f'{prefix}{namespace}/' if namespace else prefix
    if name and '/' not in name and (namespace or not kind.resource.namespaced):
        return prefix, scope + name
    return prefix, scope


async def list_objects(cache: Cache, kind: Kind, namespace: str, options: ListOptions) -> ListResult:
    """One page of a list. Raises BadRequest (selector, token), Expired, TooLargeVersion."""
    selection = compile_selection(kind, options)
    prefix, scope = scope_of(kind, namespace)
    await cache.resource(prefix).prepare(selection.filter)
    narrowed = scope_of(kind, namespace, selection.name)[1]
    asked = _Range(cache.resource(prefix), scope, narrowed, selection)
    if kind.conversion is None:
        return await _listed(cache, asked, options)
    convert = partial(kind.conversion.served, bypass_cache=_upstream_reads_etcd(kind, options))
    if selection.asks:
        return await _listed(cache, replace(asked, convert_first=convert), options)
    listed = await _listed(cache, asked, options)
    return replace(listed, entries=await convert(listed.entries))


def _upstream_reads_etcd(kind: Kind, options: ListOptions) -> bool:
    """Whether upstream's list may bypass its watch cache, and so call the conversion webhook.

    Source: apiserver pkg/storage/cacher/delegator.
    """
    if options.continue_ or not options.resource_version:
        return True
    return _is_exact(options) and not kind.strategy.gates.is_enabled(ungated.EXACT_LISTS_SKIP_CONVERSION)


def _is_exact(options: ListOptions) -> bool:
    """Without a match rule, a limited list at a given version is exact too, so that its pages agree."""
    return options.match == 'Exact' or bool(options.limit and options.version and not options.match)


async def _listed(cache: Cache, asked: _Range, options: ListOptions) -> ListResult:
    if options.continue_:
        rv, after = _read_token(options.continue_, asked.scope)
        if options.version:
            raise BadRequest('specifying resource version is not allowed when using continue')
        return await _exact(cache, asked, rv or await cache.fresh(), after=after, limit=options.limit)
    if _is_exact(options):
        return await _exact(cache, asked, options.version, after='', limit=options.limit)
    await await_fresh_cache(cache, options)
    await asked.resource.lists.turn()
    # resourceVersion=0 asks for whatever is at hand, and gets all of it (client-go's first list relies on it).
    return await _cached(asked, cache.revision, after='', limit=options.limit if options.resource_version != '0' else 0)


async def await_fresh_cache(cache: Cache, options: ListOptions) -> None:
    """Make the cache as new as the request demands. Raises TooLargeVersion, StorageUnavailable."""
    if not options.resource_version:
        await cache.fresh()
    elif options.version:
        try:
            await cache.reach(options.version)
        except FutureRevision as e:
            raise TooLargeVersion(options.version, e.current) from e


async def _exact(cache: Cache, asked: _Range, rv: int, *, after: str, limit: int) -> ListResult:
    try:
        if rv < cache.listable_from:
            raise Compacted
        # An empty range: the store alone decides when a version expires, so that all API servers agree.
        await cache.storage.list(f'{asked.scope}/', rv=rv, limit=1)
        await asked.resource.lists.turn()
        if asked.resource.history.floor <= rv <= cache.revision:
            return await _cached(asked, rv, after=after, limit=limit)
        return await _stored(cache, asked, rv, after=after, limit=limit)
    except FutureRevision as e:
        raise TooLargeVersion(rv, e.current) from e
    except Compacted as e:
        if after:
            raise Expired(EXPIRED_CONTINUE, continue_=_token(0, after, asked.scope)) from e
        raise Expired('The resourceVersion for the provided list is too old.') from e


async def _cached(asked: _Range, rv: int, *, after: str, limit: int) -> ListResult:
    """A page at `rv` from the cache: the present objects, with the later changes undone."""
    resource = asked.resource
    scope = asked.scope
    matches = asked.selection.matches
    keys = resource.candidates(asked.narrowed, asked.selection.filter, after)
    entries = resource.entries
    earlier: dict[str, CacheEntry | None] = {}
    for event in resource.history.since(rv, asked.narrowed):
        if event.entry.key > after:
            earlier.setdefault(event.entry.key, event.prev)
    if earlier:
        keys = sorted([key for key in keys if key not in earlier] + [key for key, old in earlier.items() if old])
    taken = [earlier.get(key) or entries[key] for key in (keys[:limit] if limit and matches is None else keys)]
    resource.lists.spend(len(taken) * (1 if matches is None else ENTRY_ROWS))
    if matches is None:
        more = len(keys) - len(taken)
        return ListResult(taken, rv, _token(rv, taken[-1].key, scope), more) if more else ListResult(taken, rv)
    picked = await _picked(asked, matches, taken, limit)
    if limit and len(picked) == limit and picked[-1].key != taken[-1].key:  # the next page may be empty
        return ListResult(picked, rv, _token(rv, picked[-1].key, scope))
    return ListResult(picked, rv)


async def _picked(asked: _Range, matches: EntryPredicate, candidates: list[CacheEntry], limit: int) -> list[CacheEntry]:
    """The first `limit` candidates that match. A page converts few more of them than it needs."""
    if asked.convert_first is None:
        return await first_matches(matches, candidates, limit)
    if not limit:
        return await first_matches(matches, await asked.convert_first(candidates))
    picked: list[CacheEntry] = []
    step = limit * PAGE_READ_FACTOR
    for start in range(0, len(candidates), step):
        converted = await asked.convert_first(candidates[start : start + step])
        picked += await first_matches(matches, converted, limit - len(picked))
        if len(picked) == limit:
            break
    return picked


async def _stored(cache: Cache, asked: _Range, rv: int, *, after: str, limit: int) -> ListResult:
    """A page at exactly `rv`, read from the store's history."""
    scope = asked.scope
    selection = asked.selection
    picked: list[CacheEntry] = []
    step = limit if selection.matches is None else limit * PAGE_READ_FACTOR
    pacer = Pacer()
    while True:
        page = await cache.storage.list(scope, rv=rv, limit=step, after=after)
        entries: Iterable[CacheEntry] = map(cache.entry_of, page.items)
        if asked.convert_first is not None:
            entries = await asked.convert_first([*entries])
        for i, entry in enumerate(entries):
            after = entry.key
            await pacer.spend(cost_of(entry))
            if selection.matches is not None and not selection.matches(entry):
                continue
            picked.append(entry)
            if limit and len(picked) == limit:
                left = len(page.items) - i - 1 + page.remaining
                if not left:
                    return ListResult(picked, rv)
                remaining = left if selection.matches is None else None
                return ListResult(picked, rv, _token(rv, after, scope), remaining)
        if not page.remaining:
            return ListResult(picked, rv)


def _token(rv: int, after: str, scope: str) -> str:
    """Encode a continue token. An `rv` of 0 continues at the newest version."""
    body = orjson.dumps({'v': 'meta.k8s.io/v1', 'rv': rv, 'start': after, 'scope': scope})
    return base64.urlsafe_b64encode(body).rstrip(b'=').decode()


def _read_token(token: str, scope: str) -> tuple[int, str]:
    if len(token) > CONTINUE_CHARS_MAX:
        raise BadRequest(f'invalid continue token: it has {len(token)} characters, the limit is {CONTINUE_CHARS_MAX}')
    try:
        found = orjson.loads(base64.urlsafe_b64decode(token + '=' * (-len(token) % 4)))
        rv = found['rv']
        after = found['start']
        if not isinstance(rv, int) or rv < 0 or not isinstance(after, str) or found['scope'] != scope:
            raise ValueError
    except ValueError, KeyError, TypeError, binascii.Error:
        raise BadRequest('invalid continue token: it belongs to another request or is damaged') from None
    if not after.startswith(scope):
        raise BadRequest('invalid continue token: it lies outside of the list')
    return rv, after
