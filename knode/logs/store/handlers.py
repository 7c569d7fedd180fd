"""`POST /logstore` of the kubelet API: a `Search` of the API server.

The answer starts at once with a space, and another follows each second until the JSON document is ready. The API
server thus tells a long search from a frozen agent.
"""

import asyncio
import contextlib
import threading
from dataclasses import replace

import orjson
from aiohttp import web

from kcore.env import Env
from kcore.logql.model import AGENT_PATH, SEARCH_S, QueryError, Search
from kcore.meta.objects import Obj
from kcore.shares import Shares
from kcore.tasks import start_detached, stop
from knode.logs.store.collector import LogCollector
from knode.logs.store.threads import to_the_end
from knode.node.errors import BadRequestError

SEARCHES_AT_ONCE = 2
"""Most concurrent searches. Of the agent's four disk threads, one stays free for the collector and one for pods."""
REQUESTS_MAX = 100
"""The most open queries, and also the most tails. They are shared fairly, by the namespaces that a search may read."""
REQUEST_BYTES_MAX = 4 << 20
HEARTBEAT_S = 1.0
CATCH_UP_S = 2.0
"""How long a search waits for the collector to store a burst of output."""
TAIL_WAIT_S = 10.0
TAIL_BATCH_S = 0.2


class SearchHandlers:
    def __init__(self, env: Env, collector: LogCollector) -> None:
        self._env = env
        self._collector = collector
        self._threads = asyncio.Semaphore(SEARCHES_AT_ONCE)
        self._requests = {kind: Shares[asyncio.Task[Obj]]() for kind in ('queries', 'tails')}

    def routes(self) -> list[web.RouteDef]:
        return [web.post(AGENT_PATH, self._post)]

    async def _post(self, request: web.Request) -> web.StreamResponse:
        try:
            search = Search(**orjson.loads(await request.clone(client_max_size=REQUEST_BYTES_MAX).read()))
        except TypeError as e:
            raise BadRequestError(f'not a search: {e}') from None
        kind = 'queries' if search.positions is None else 'tails'
        requests = self._requests[kind]
        readers = ','.join(sorted(search.grants or ()))  # an agent does not learn the user
        limit = f'serves at most {REQUESTS_MAX} log {kind} at once'
        if len(requests) >= REQUESTS_MAX:
            evicted = requests.giving_way(readers)
            if evicted is None:
                return web.Response(status=429, text=f'it {limit}')
            requests.discard(evicted)
            evicted.cancel()
        response = web.StreamResponse(headers={'Content-Type': 'application/json'})
        task = start_detached('search logs', self._answer(search))
        requests.add(task, readers)
        try:
            with contextlib.suppress(ConnectionError):  # the API server has left
                await response.prepare(request)
                while not task.done():
                    await response.write(b' ')
                    await asyncio.wait([task], timeout=HEARTBEAT_S)
                found = {'error': f'a node {limit}, and you have the most'} if task.cancelled() else task.result()
                await response.write_eof(orjson.dumps(found))
        finally:
            requests.discard(task)
            await stop(task)
        return response

    async def _answer(self, search: Search) -> Obj:
        collector = self._collector
        try:
            async with asyncio.timeout(SEARCH_S):
                found = await (self._once(search) if search.positions is None else self._next_lines(search))
        except QueryError as e:
            return {'error': str(e)}
        except TimeoutError:
            return {'error': f'the query takes more than {SEARCH_S:g} s: select fewer pods or a shorter time'}
        warnings = found.setdefault('warnings', [])
        if not collector.retention.size:
            warnings.append('its log store is off (--log-store-size 0)')
        if collector.failure:
            warnings.append('its log store cannot write: see the events of the node')
        return found

    async def _once(self, search: Search) -> Obj:
        deadline = self._env.clock.monotonic() + CATCH_UP_S
        while await self._collector.current() and self._collector.behind and self._env.clock.monotonic() < deadline:
            pass
        behind = self._collector.behind
        found = await self._search(search)
        if behind and search.kind != 'tail':
            found.setdefault('warnings', []).append('the newest lines are not stored yet')
        return found

    async def _next_lines(self, search: Search) -> Obj:
        """Waits for new lines, but answers in time for the API server to check the user's rights again."""
        collector = self._collector
        clock = self._env.clock
        deadline = clock.monotonic() + TAIL_WAIT_S
        while True:
            written = collector.written
            await collector.current()
            found = await self._search(search)
            if found.get('entries') or found.get('more') or found.get('warnings') or clock.monotonic() >= deadline:
                return found
            search = replace(search, positions=found.get('positions', search.positions))
            if not collector.pending:
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(written.wait(), deadline - clock.monotonic())
            await asyncio.sleep(TAIL_BATCH_S)

    async def _search(self, search: Search) -> Obj:
        store = self._collector.store
        if store is None:
            return {}
        from knode.logs.store.search import Searcher  # noqa: PLC0415 — most agents are never searched

        if search.grants:
            search = replace(search, grants=self._collector.living.fill_in(search.grants))
        cancelled = threading.Event()

        def check() -> None:
            if cancelled.is_set():
                raise QueryError('cancelled')

        async with self._threads:
            return await to_the_end(self._env, Searcher(store, search, check).answer, cancelled.set)
