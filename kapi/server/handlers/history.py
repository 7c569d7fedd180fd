"""The routes `/kubeling/{why,history,diff,timeline}`, and `asOf` on a get or list. docs/run/why.md describes them."""

import asyncio
from collections.abc import Mapping
from contextlib import suppress
from itertools import compress

from kapi import requestinfo
from kapi.errors import BadRequest, Expired, MethodNotAllowed, NotFound, UnknownPath
from kapi.history import queries
from kapi.history.changes import Ref
from kapi.history.reader import PAST, Reader
from kapi.history.records import FOREVER, LEASE_PREFIX, SECOND, TOO_LARGE, UNRECORDED, micros, moment_of, time_text
from kapi.registry.alias import stored_kind
from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.registry.listing import ListResult
from kapi.registry.options import list_options, query_flag, query_number, text
from kapi.registry.selection import compile_selection
from kapi.server.context import Context, Reply
from kapi.server.lists import in_chunks, list_reply
from kapi.server.respond import entry_reply
from kapi.storage.codec import encode_wrapper
from kapi.storage.entries import CacheEntry
from kapi.storage.scans import map_entries
from kapi.waits import waiting_for
from kcore.meta.gvk import NODES, Resource
from kcore.meta.objects import Obj
from kcore.meta.times import parse_duration, parse_time
from kcore.pacing import Pacer
from kcore.steps import ROW_BYTES

PATHS = ('/kubeling/why/', '/kubeling/history/', '/kubeling/diff', '/kubeling/timeline')
CHANGES_MAX = 1_000
"""The largest `limit` of a request for an object's history."""
MILESTONES_MAX = 5_000
"""The largest `limit` of a request for the timeline."""
WAIT_S_MAX = 50
"""The longest time that a request's `wait` parameter may ask for."""
POLL_PAUSE_S = 1.0
SKEW_MAX = 60 * SECOND
"""A time up to this far in the future counts as now."""


async def route(ctx: Context) -> Reply:
    """Serve a path below `/kubeling/`.

    Raises BadRequest, Expired, Forbidden, MethodNotAllowed, NotFound, Unavailable, UnknownPath.
    """
    if ctx.raw.method != 'GET':
        raise MethodNotAllowed
    match ctx.info.path.rstrip('/').split('/', 3)[2:]:
        case ['why', path]:
            answer = await _why(ctx, path)
        case ['history', path]:
            answer = await _history(ctx, path)
        case ['diff']:
            answer = await _diff(ctx)
        case ['timeline']:
            answer = await _timeline(ctx)
        case _:
            raise UnknownPath(ctx.info.path)
    return Reply(in_chunks(encode_wrapper(answer)))


def _reader(ctx: Context) -> Reader:
    server = ctx.server
    return Reader(ctx.user, server.authz, server.cache, server.catalog, server.history)


async def _why(ctx: Context, path: str) -> Obj:
    from kapi.why.explain import explain  # noqa: PLC0415 — most servers are never asked
    from kapi.why.inquiry import Inquiry  # noqa: PLC0415

    server = ctx.server

    async def agents(name: str, route: str, params: Mapping[str, str]) -> bytes | None:
        node = server.cache.peek(Ref(NODES, '', name).key)
        with waiting_for('node agents'):
            return await server.kubelets.read(node.obj, route, params) if node else None

    sources = (ctx.user, server.authz, server.cache, server.catalog, server.history)
    private = bool(server.config.private_ranges)
    reader = Inquiry(agents, *sources, private=private, in_container=server.config.in_container)
    return await explain(reader, await _object(ctx, reader, path))


async def _object(ctx: Context, reader: Reader, path: str) -> Ref:
    """The reference to the object at an API path, if the user may get that object."""
    info = requestinfo.parse('GET', f'/{path}', {})
    kind = ctx.server.catalog.find(info.group, info.version, info.plural)
    if kind is None or not info.name or info.subresource or (kind.resource.namespaced and not info.namespace):
        raise BadRequest(f'/{path} is not the path of an object that this server stores')
    ref = Ref(_recorded(reader, kind), info.namespace if kind.resource.namespaced else '', info.name)
    await reader.require(ref)
    return ref


def _recorded(reader: Reader, kind: Kind) -> Resource:
    resource = stored_kind(kind).resource
    if key_prefix(resource) not in reader.resources or key_prefix(resource) in UNRECORDED:
        raise BadRequest(f'the history does not record {kind.resource.qualified}')
    return resource


def _time(ctx: Context, reader: Reader, name: str, default: int | None = None) -> int:
    """Parse a query parameter that is a time or an age into microseconds since the epoch. Raises BadRequest."""
    value = text(ctx.info.query, name)
    if not value and default is not None:
        return default
    try:
        at = micros(parse_time(value) if ':' in value else moment_of(reader.now) - parse_duration(value))
    except ValueError, OverflowError:
        expected = 'an age such as 5m or 1h30m, or a time such as 2026-01-31T14:00:00Z'
        raise BadRequest(f'{name}: "{value[:64]}" is invalid: expected {expected}') from None
    if at > reader.now + SKEW_MAX or value.startswith('-'):
        raise BadRequest(f'{name}: "{value[:64]}" is in the future; the time is {time_text(reader.now)}')
    return max(0, min(at, reader.now))


def _count(ctx: Context, name: str, default: int, most: int) -> int:
    value = query_number(ctx.info.query, name) or default
    if not 0 <= value <= most:
        raise BadRequest(f'{name}: {value} is not between 0 and the limit of {most}')
    return value


def _with_status(ctx: Context) -> bool:
    return 'status' not in ctx.info.query or query_flag(ctx.info.query, 'status')


async def _history(ctx: Context, path: str) -> Obj:
    reader = _reader(ctx)
    ref = await _object(ctx, reader, path)
    objects = query_flag(ctx.info.query, 'objects')
    if objects:
        await reader.require(ref, PAST)
    elif not await reader.allowed(ref, PAST):
        ctx.warnings.append(f'the values are hidden, because you may not get {ref.resource.qualified}/{PAST}')
    await reader.history.settle()
    return await queries.history(
        reader,
        ref,
        since=_time(ctx, reader, 'since', 0),
        before=_count(ctx, 'before', FOREVER, FOREVER),
        limit=_count(ctx, 'limit', 100, CHANGES_MAX),
        status=_with_status(ctx),
        objects=objects,
    )


async def _diff(ctx: Context) -> Obj:
    reader = _reader(ctx)
    namespace = text(ctx.info.query, 'namespace')
    start = _time(ctx, reader, 'from')
    end = _time(ctx, reader, 'to', reader.now)
    if start > end:
        raise BadRequest(f'from ({time_text(start)}) is later than to ({time_text(end)})')
    known = {
        r.qualified: Ref(r, namespace if r.namespaced else '')
        for prefix, r in reader.resources.items()
        if prefix not in UNRECORDED
    }
    named: list[Ref] = []
    for item in dict.fromkeys(filter(None, text(ctx.info.query, 'resources').split(','))):
        resource, _, name = item.partition('/')
        if resource not in known:
            raise BadRequest(f'the history does not record {resource[:256]}')
        if '/' in name + namespace or (name and known[resource].resource.namespaced and not namespace):
            raise BadRequest(f'resources: "{item[:256]}" must be TYPE, or TYPE/NAME together with a namespace')
        named.append(known[resource]._replace(name=name))
        await reader.require(named[-1])
    wanted = named or [ref for ref in known.values() if ref.namespace == namespace]
    refs = [ref for ref in wanted if await reader.allowed(ref)]
    if not refs:
        await reader.require(known['pods'])
    await reader.history.settle()
    if start < reader.history.since <= end:
        start = reader.history.since
        ctx.warnings.append(f'the history begins at {time_text(start)}, so the comparison starts there')
    skipped = sorted(ref.resource.qualified for ref in wanted if ref not in refs)
    answer = await queries.diff(reader, refs, start, end, status=_with_status(ctx))
    unrecorded = sum('unrecorded' in item for item in answer['items'])
    if unrecorded:
        ctx.warnings.append(f'the changed fields of {unrecorded} of these objects are unknown, because {TOO_LARGE}')
    return answer | {'forbidden': skipped}


async def _timeline(ctx: Context) -> Obj:
    reader = _reader(ctx)
    history = ctx.server.history
    since = _time(ctx, reader, 'since', reader.now - 3600 * SECOND)
    until = _time(ctx, reader, 'until', FOREVER)
    limit = _count(ctx, 'limit', 1_000, MILESTONES_MAX)
    namespace = text(ctx.info.query, 'namespace')
    loop = asyncio.get_running_loop()
    deadline = loop.time() + _count(ctx, 'wait', 0, WAIT_S_MAX)
    while True:
        activity = history.recorder.next_change()
        await history.settle()
        answer = await queries.timeline(reader, namespace, since, min(until, reader.now), limit)
        if answer['items'] or loop.time() >= deadline:
            return answer
        ctx.is_long_poll = True
        ctx.caller.stand_up()  # a waiting request holds no seat, like a watch
        with suppress(TimeoutError):
            async with asyncio.timeout_at(deadline):
                await asyncio.sleep(POLL_PAUSE_S)
                await activity.wait()
        since = max(since, reader.now - SKEW_MAX)
        reader = _reader(ctx)


async def _past_entries(ctx: Context, reader: Reader, ref: Ref, at: int) -> list[CacheEntry]:
    """The objects of a get or list at a past time. Raises Expired."""
    qualified = ref.resource.qualified
    records = await reader.state([ref], at)
    entries: list[CacheEntry] = []
    pacer = Pacer()
    for key in sorted(records):
        value = reader.history.opened(records[key])
        if value is None:
            raise Expired(f'the key that encrypted this version of {qualified} is gone')
        if value:
            entries.append(CacheEntry(key, value, records[key].rv))
        await pacer.spend(1 + len(value) // ROW_BYTES)
    unrecorded = len(records) - len(entries)
    if unrecorded and ref.name:
        raise Expired(f'the content of {qualified} "{ref.name}" at that time is unknown, because {TOO_LARGE}')
    if unrecorded:
        ctx.warnings.append(f'this list lacks {unrecorded} of the {qualified}, because {TOO_LARGE}')
    return entries


async def as_of(ctx: Context, kind: Kind) -> Reply:
    """Serve an authorized get or list as of a past time.

    Raises BadRequest, Expired, Forbidden, NotFound, Unavailable.
    """
    info = ctx.info
    reader = _reader(ctx)
    if info.verb not in {'get', 'list'} or info.subresource not in {'', 'status'}:
        raise BadRequest('asOf applies only to a get or a list of objects')
    ref = Ref(_recorded(reader, kind), info.namespace if kind.resource.namespaced else '', info.name)
    at = _time(ctx, reader, 'asOf')
    matches = compile_selection(kind, list_options(info.query)).matches
    await reader.require(ref, PAST)
    await reader.history.settle()
    entries = await _past_entries(ctx, reader, ref, at)
    ctx.as_of = moment_of(at)
    ctx.warnings += [f'{gap.text()}; this is the state at its start' for gap in reader.history.gaps(at, at)]
    if ref.key.startswith(LEASE_PREFIX):
        ctx.warnings.append('the history records a Lease only when its holder changes')
    served = entries if kind.conversion is None else await kind.conversion.served(entries)
    if info.name:
        if not served:
            raise NotFound(f'{kind.resource.qualified} "{info.name}" did not exist at {time_text(at)}')
        return entry_reply(ctx, kind, served[0])
    picked = served if matches is None else list(compress(served, await map_entries(matches, entries)))
    return await list_reply(ctx, kind, ListResult(picked, max((entry.rv for entry in picked), default=0)))
