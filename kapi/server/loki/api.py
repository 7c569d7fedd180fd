"""The endpoints under `/loki/api/v1/`.

The server stores no line. It sends a query, with the user's rights, to the nodes and merges their answers. If no node
answers, the status is 503. Errors are Status objects.
"""

import asyncio
import contextlib
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import replace

import orjson
from aiohttp import web

from kapi.errors import BadRequest, MethodNotAllowed, UnknownPath
from kapi.requestinfo import LOG_TAIL
from kapi.server.context import Context, Reply
from kapi.server.loki import access, params
from kapi.server.loki.nodes import Nodes, as_streams, with_warnings
from kapi.server.loki.samples import samples
from kapi.server.loki.tail import Tail
from kapi.waits import waiting_for
from kcore.logql import fields
from kcore.logql.metrics import ranges
from kcore.logql.model import API, LEVEL, Labels, QueryError, Search, nanoseconds
from kcore.logql.parser import parse, parse_logs
from kcore.logql.pipeline import LogQuery
from kcore.logql.values import duration, size
from kcore.meta.objects import Obj

SELECTORS_MAX = 20
"""A request with more `match[]` parameters gets 400."""
SAMPLED_LINES = 200
"""Fields are detected in this many of the newest lines."""


async def loki(ctx: Context) -> Reply | web.StreamResponse:
    """Serve a request to the Loki API. Raises BadRequest, Forbidden, Unavailable, UnknownPath, MethodNotAllowed."""
    if ctx.raw.method != 'GET':
        raise MethodNotAllowed
    await access.require_any(ctx)
    try:
        search = params.search_of(ctx.info.query, nanoseconds(ctx.server.env.clock.wall()))
        if ctx.info.path == LOG_TAIL:
            return await Tail(ctx, search).serve()
        request = _Request(ctx, search)
        with waiting_for('node agents'):
            answer = await request.answer()
        return Reply(orjson.dumps(with_warnings(answer, request.warnings)))
    except QueryError as e:
        raise BadRequest(str(e)) from None


class _Request:
    def __init__(self, ctx: Context, search: Search) -> None:
        self._ctx = ctx
        self._search = search
        self._totals = Counter(streams=0, chunks=0, entries=0, bytes=0)
        self.warnings: set[str] = set()

    async def answer(self) -> Obj:
        limit = self._search.limit
        match self._ctx.info.path.removeprefix(API).split('/'):
            case ['query_range' | 'query' as endpoint]:
                return _success(await self._query(instant=endpoint == 'query'))
            case ['labels' | 'label']:
                return _success(sorted({name for labels in await self._streams() for name in labels}))
            case ['label', name, 'values']:
                return _success(sorted({labels[name] for labels in await self._streams() if name in labels}))
            case ['series']:
                return _success(await self._streams())
            case ['index', 'stats']:
                await self._streams()
                return dict(self._totals)
            case ['detected_fields']:
                found = sorted((await self._fields()).items())[:limit]
                return {'fields': [_described(name, values) for name, values in found], 'limit': limit}
            case ['detected_field', name, 'values']:
                return {'values': sorted((await self._fields()).get(name, ()))[:limit], 'limit': limit}
        raise UnknownPath(self._ctx.info.path)

    def _nodes(self, *queries: LogQuery) -> Nodes:
        return Nodes(self._ctx, queries, self.warnings)

    async def _query(self, *, instant: bool) -> Obj:
        search = self._search
        given = self._ctx.info.query
        query = parse(self._search.query)
        if isinstance(query, LogQuery):
            if instant:
                raise QueryError('log queries are not supported as an instant query type: use a range query')
            entries, _ = await self._nodes(query).lines(search)
            return {'resultType': 'streams', 'result': as_streams(entries)}
        nodes = self._nodes(*(part.logs for part in ranges(query)))
        if not instant:
            found = await samples(nodes, query, params.with_step(search, given))
            return {'resultType': 'matrix', 'result': [{'metric': dict(k), 'values': v} for k, v in found.items()]}
        time = params.moment(given, 'time', search.end)
        found = await samples(nodes, query, replace(search, start=time, end=time))
        if isinstance(query, float):
            return {'resultType': 'scalar', 'result': found[()][0]}
        return {'resultType': 'vector', 'result': [{'metric': dict(k), 'value': v[0]} for k, v in found.items()]}

    async def _streams(self) -> list[Labels]:
        """The labels of the streams that match the request's selectors. This also adds up their totals."""
        given = self._ctx.info.query
        selectors = given.get('match[]') or given.get('match') or [self._search.query]
        if len(selectors) > SELECTORS_MAX:
            raise QueryError(f'the request has {len(selectors)} selectors, the limit is {SELECTORS_MAX}')
        found: dict[bytes, Labels] = {}

        def take(_: str, answer: Obj) -> None:
            found.update((orjson.dumps(labels), labels) for labels in answer.get('streams', ()))
            self._totals.update(answer.get('totals'))

        for selector in selectors:
            await asyncio.sleep(0)  # each selector has its own budget for regular expressions
            search = replace(self._search, kind='streams', query=selector or '{}')
            await self._nodes(parse_logs(search.query)).ask_all(search, take)
        return [found[key] for key in sorted(found)]

    async def _fields(self) -> dict[str, dict[str, str]]:
        """The values of each field that is detected in the log lines, each with the parser that extracts it."""
        search = replace(self._search, query=self._search.query or '{}', limit=SAMPLED_LINES)
        entries, _ = await self._nodes(parse_logs(search.query)).lines(search)
        found: dict[str, dict[str, str]] = defaultdict(dict)
        for _time, line, labels in entries:
            text = fields.plain(line.encode())
            parser, extract = ('json', fields.json) if text.startswith(b'{') else ('logfmt', fields.logfmt)
            for name, value in extract(text).items():
                found[name][value] = parser
            found[LEVEL][labels.get(LEVEL, 'unknown')] = ''
            await asyncio.sleep(0)  # other requests go on
        found.pop(fields.ERROR, None)
        return found


def _success(data: object) -> Obj:
    return {'status': 'success', 'data': data}


def _described(name: str, values: dict[str, str]) -> Obj:
    parsers = sorted(set(values.values()) - {''}) or None
    return {'label': name, 'type': _type(values), 'cardinality': len(values), 'parsers': parsers}


def _type(values: Iterable[str]) -> str:
    boolean = ('true', 'false').index
    for name, convert in (
        ('int', int),
        ('float', float),
        ('boolean', boolean),
        ('duration', duration),
        ('bytes', size),
    ):
        with contextlib.suppress(ValueError):
            for value in values:
                convert(value)
            return name
    return 'string'
