"""`/logs/` of the kubelet API: the agent's own log and the log files of its pods.

The kubelet serves the machine's /var/log. This agent shares a machine with its user, so it serves only its own files,
under the names that they have on a Kubernetes node. `?query=kubelet` filters the agent's log.
Source: pkg/kubelet/kubelet_server_journal.go.
"""

import html
import re
from collections.abc import Mapping
from pathlib import Path
from urllib.parse import quote

from aiohttp import web

from kcore import presence
from kcore.env import Env
from kcore.log import LOG_DESCRIPTOR
from kcore.meta.times import parse_time
from knode.logs.live.ends import end_of
from knode.node.errors import BadRequestError, NotFoundError
from knode.pods.workers import Workers

AGENT = 'kubelet.log'
QUERY_BYTES_MAX = 16 << 20
"""A query searches this much of the end of a file."""
TAIL_LINES_MAX = 100_000
"""The largest `tailLines` of a query. A larger one gets status 400."""
TEXT = {'Content-Type': 'text/plain; charset=utf-8'}
_TIME = re.compile(rb'(?:^|"ts": ")(\d{4}-\d\d-\d\dT[\d:.]+Z)')
"""Matches the time in a CRI record or in a line of the agent's log."""


class NodeLogs:
    def __init__(self, env: Env, workers: Workers) -> None:
        self._env = env
        self._workers = workers
        self._log = LOG_DESCRIPTOR.get()

    def add_routes(self, router: web.UrlDispatcher) -> None:
        router.add_get('/logs', self._get)
        router.add_get('/logs/{name:.*}', self._get)

    def _files(self) -> dict[str, Path]:
        """Every file that is served, by its name. A request's path never reaches the file system."""
        own = Path(f'/proc/self/fd/{self._log}').resolve()
        files = {AGENT: own} if presence.is_file(own) else {}
        for state in self._workers.states():
            pod = f'{state.key.replace("/", "_")}_{state.uid}'
            for record in (r for attempts in state.records().values() for r in attempts):
                files[f'pods/{pod}/{record.name}/{record.attempt}.log'] = Path(record.log)
        return files

    async def _get(self, request: web.Request) -> web.Response:
        files = self._files()
        name = request.match_info.get('name', '').strip('/')
        if 'query' in request.query:
            wanted = request.query['query'].strip(' /')
            if not wanted:
                raise BadRequestError('query: Invalid value: query cannot be empty')
            name = wanted if wanted in files else f'{wanted}.log'
            if name not in files:
                return web.Response(text=f'\nlog not found for {wanted}\n')
        if name in files:
            return web.Response(body=await self._env.disk.offload(_select, files[name], request.query), headers=TEXT)
        prefix = f'{name}/' if name else ''
        entries = {''.join(n[len(prefix) :].partition('/')[:2]) for n in (*files, 'pods/') if n.startswith(prefix)}
        if not entries:
            raise NotFoundError('404 page not found\n')
        links = ''.join(f'<a href="{quote(e)}">{html.escape(e)}</a>\n' for e in sorted(entries) if e)
        return web.Response(text=f'<pre>\n{links}</pre>\n', content_type='text/html')


def _select(path: Path, query: Mapping[str, str]) -> bytes:
    """The lines of a file that the query asks for. Raises BadRequestError, ValueError."""
    text = end_of(path, QUERY_BYTES_MAX)
    first_whole_line = 1 if len(text) == QUERY_BYTES_MAX else 0
    lines = text.split(b'\n')[first_whole_line:-1]
    since, until = (parse_time(query[k]) if query.get(k) else None for k in ('sinceTime', 'untilTime'))
    if since or until:
        dated = ((parse_time(found[1].decode()), line) for line in lines if (found := _TIME.search(line)))
        lines = [line for time, line in dated if (since or time) <= time <= (until or time)]
    pattern = query.get('pattern')
    if pattern:
        lines = _matching(pattern, lines)
    tail = query.get('tailLines')
    if tail:
        if not tail.isdecimal() or int(tail) > TAIL_LINES_MAX:
            raise BadRequestError(
                f'tailLines: Invalid value: {tail}: must be between 0 and {TAIL_LINES_MAX}, inclusive'
            )
        lines = lines[max(0, len(lines) - int(tail)) :]
    return b'\n'.join([*lines, b''])


def _matching(pattern: str, lines: list[bytes]) -> list[bytes]:
    import re2  # noqa: PLC0415 — most agents never need it

    options = re2.Options()
    options.log_errors = False
    try:
        return list(filter(re2.compile(pattern.encode(), options).search, lines))
    except re2.error as e:
        raise BadRequestError(f'pattern: Invalid value: "{pattern}": not a valid regular expression') from e
