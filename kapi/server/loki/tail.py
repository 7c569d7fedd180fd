"""`tail`: the newest lines, then new lines as they are written.

Each node is polled with the positions of its last answer, and it answers when it has new lines. A restart of an agent
therefore loses and repeats nothing, and a slow client needs no buffer.

Without an upgrade to WebSocket, each message is one line of JSON. A tail that fails sends a last message with `error`.
"""

import asyncio
import contextlib
from collections.abc import Iterable
from dataclasses import replace
from operator import itemgetter
from typing import NoReturn

import orjson
from aiohttp import web

from kapi.errors import Forbidden
from kapi.server import audit, websockets
from kapi.server.context import Context
from kapi.server.loki.nodes import Nodes, as_streams, with_warnings
from kcore.logql.model import SECOND, TIME_MAX, Entry, QueryError, Search, nanoseconds
from kcore.logql.parser import parse_logs
from kcore.network.streamed import Streamed
from kcore.tasks import start

CHECK_S = 1.0
"""How often a tail looks for new nodes and for its client, and retries a node."""
BATCH_S = 0.2
LATE = 3600 * SECOND
"""How much older than a tail's start a newly stored line may be. Log streams that ended before that are not tracked."""


class Tail:
    def __init__(self, ctx: Context, search: Search) -> None:
        self._ctx = ctx
        self._nodes = Nodes(ctx, [parse_logs(search.query)], set())
        self._search = replace(search, kind='tail', end=TIME_MAX, forward=False)
        self._began = nanoseconds(ctx.server.env.clock.wall())
        self._sink: websockets.Sink = Streamed(headers={'Content-Type': 'application/x-ndjson'})
        if websockets.wanted(ctx.raw):
            self._sink = websockets.Lines(ctx.raw, None)

    async def serve(self) -> web.StreamResponse:
        """Stream the tail.

        Raises QueryError, Forbidden and Unavailable before the answer starts; a later error is its last message.
        """
        sink = self._sink
        entries, positions = await self._nodes.lines(self._search)
        audit.started(self._ctx, sink.status)
        await sink.prepare(self._ctx.raw)
        with contextlib.suppress(ConnectionError):  # the client has left
            await self._send(entries, self._nodes.warnings)
            try:
                await self._follow_all(positions)
            except* (QueryError, Forbidden, ConnectionError) as errors:
                reason = str(errors.exceptions[0])
            await sink.write(orjson.dumps({'streams': [], 'error': reason}) + b'\n')
            await sink.write_eof()
        return sink.socket if isinstance(sink, websockets.Messages) else sink

    async def _follow_all(self, positions: dict[str, dict[str, int]]) -> NoReturn:
        followers: dict[str, asyncio.Task[None]] = {}
        async with asyncio.TaskGroup() as group:
            while self._ctx.raw.transport is not None:
                names = set(self._nodes.names())
                for name in names - followers.keys():
                    followers[name] = start(group, f'tail of {name}', self._follow(name, positions.pop(name, None)))
                for name in followers.keys() - names:
                    followers.pop(name).cancel()
                await asyncio.sleep(CHECK_S)
            raise ConnectionResetError

    async def _follow(self, name: str, positions: dict[str, int] | None) -> None:
        """Poll one node for new lines.

        `positions` is None until the node has answered, and it then sends all lines since the tail began.
        """
        since = self._began if positions is None else self._began - LATE
        search = replace(self._search, start=max(self._search.start, since))
        reported = self._nodes.warnings
        while True:
            search = await self._nodes.permitted(replace(search, positions=positions or {}))
            answer, warnings = await self._nodes.ask(name, search)
            if await self._nodes.permitted(search) != search:  # the user's rights changed while the node waited
                continue
            entries = (answer or {}).get('entries', ())
            news = set(warnings) - reported
            reported = set(warnings)
            if entries or news:
                await self._send(entries, news)
            if answer is None:
                await asyncio.sleep(CHECK_S)
            else:
                positions = answer.get('positions', positions)
                await asyncio.sleep(0 if answer.get('more') else BATCH_S)

    async def _send(self, entries: Iterable[Entry], warnings: Iterable[str]) -> None:
        message = with_warnings({'streams': as_streams(sorted(entries, key=itemgetter(0)))}, warnings)
        await self._sink.write(orjson.dumps(message) + b'\n')
