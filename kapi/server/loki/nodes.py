"""Sends a search to the nodes, and merges their lines."""

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from operator import itemgetter

from kapi.errors import Unavailable
from kapi.server.context import Context
from kapi.server.loki.access import grants
from kapi.usage.figures import Unreachable
from kcore.contracts.simulation import SIMULATED, is_simulated
from kcore.logql.model import CUT, NO_ANSWER, Entry, QueryError, Search
from kcore.logql.pipeline import LogQuery
from kcore.meta.objects import Obj
from kcore.tasks import start_detached, stop

NODES = '/registry/nodes/'
NODES_AT_ONCE = 32


class Nodes:
    """The nodes that a request searches, with the user's rights."""

    def __init__(self, ctx: Context, queries: Sequence[LogQuery], warnings: set[str]) -> None:
        """Prepare a log search for a request. `ask_all` and `lines` add their warnings to `warnings`."""
        self._ctx = ctx
        self._queries = queries
        self.warnings = warnings

    def names(self) -> list[str]:
        """The nodes to search.

        Only `node="name"` narrows them, because the API server runs no regular expression of a query.
        """
        named = {query.exact('node') for query in self._queries}
        unlabelled = (e for e in self._ctx.server.cache.resource(NODES).select(NODES) if SIMULATED not in e.labels)
        known = (entry.key.removeprefix(NODES) for entry in unlabelled if not is_simulated(entry.obj))
        return [name for name in known if name in named or '' in named]

    async def permitted(self, search: Search) -> Search:
        """The search, restricted to the logs that the user may read. Raises Forbidden."""
        return replace(search, grants=await grants(self._ctx, self._queries))

    async def ask(self, name: str, search: Search) -> tuple[Obj | None, list[str]]:
        """Send a permitted search to one node. Returns its answer, if there is one, and warnings. Raises QueryError."""
        node = self._ctx.server.cache.peek(NODES + name)
        if node is None:
            return None, [f'node {name} was deleted']
        try:
            answer = await self._ctx.server.kubelets.search_logs(node.obj, search)
        except Unreachable as e:
            return None, [f'node {name} {NO_ANSWER}: {e}']
        if 'error' in answer:
            raise QueryError(answer['error'])
        return answer, [f'node {name}: {warning}' for warning in answer.get('warnings', ())]

    async def ask_all(self, search: Search, take: Callable[[str, Obj], None]) -> None:
        """Send a search to all nodes, and call `take` with each name and answer.

        Raises QueryError, Forbidden; Unavailable if no node answers.
        """
        search = await self.permitted(search)
        turns = asyncio.Semaphore(NODES_AT_ONCE)

        async def one(name: str) -> bool:
            async with turns:
                answer, warnings = await self.ask(name, search)
            self.warnings.update(warnings)
            if answer is not None:
                take(name, answer)
            return answer is not None

        tasks = [start_detached(f'search logs of {name}', one(name)) for name in self.names()]
        try:
            if tasks and not any(await asyncio.gather(*tasks)):
                raise Unavailable('; '.join(sorted(self.warnings)[:5]))
        finally:
            await stop(*(task for task in tasks if not task.done()))

    async def lines(self, search: Search) -> tuple[list[Entry], dict[str, dict[str, int]]]:
        """Search all nodes, and return the first log lines in the search's direction.

        For a tail, also each node's positions.
        """
        entries: list[Entry] = []
        positions = {}
        horizons = []
        sign = 1 if search.forward else -1

        def take(name: str, answer: Obj) -> None:
            entries.extend(answer.get('entries', ()))
            entries.sort(key=itemgetter(0), reverse=not search.forward)
            del entries[search.limit :]
            positions[name] = answer.get('positions', {})
            if answer.get('cut'):
                horizons.append(sign * answer['entries'][-1][0])

        await self.ask_all(search, take)
        if horizons:  # later lines of other nodes would hide the gap from a client that pages
            horizon = min(horizons)
            entries = [entry for entry in entries if sign * entry[0] <= horizon]
            if len(entries) < search.limit:
                self.warnings.add(CUT)
        return entries, positions


def as_streams(entries: Iterable[Entry]) -> list[Obj]:
    streams = defaultdict(list)
    for time, line, labels in entries:
        streams[tuple(sorted(labels.items()))].append((str(time), line))
    return [{'stream': dict(labels), 'values': values} for labels, values in sorted(streams.items())]


def with_warnings(document: Obj, warnings: Iterable[str]) -> Obj:
    listed = sorted(warnings)
    return {**document, 'warnings': listed} if listed else document
