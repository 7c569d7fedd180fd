"""The HTTP server of `kctl proxy`, which gives each request to the API or to the folder of --www.

Source: Go net/http (ServeMux, FileServer).
"""

import asyncio
import html
import os
import socket
from contextlib import closing
from urllib.parse import quote, unquote

from aiohttp import web

from kclient.blocking.errors import CommandError
from kcore.network.serving import running_app
from kctl.verbs.lib.targets import Options
from kctl.verbs.proxy.filters import RequestFilter, cleaned
from kctl.verbs.proxy.relay import ApiRelay, plain_answer

INDEX = 'index.html'


class Routes:
    """Raises CommandError for prefixes that cannot be served."""

    def __init__(self, relay: ApiRelay, request_filter: RequestFilter | None, options: Options) -> None:
        self._relay = relay
        self._filter = request_filter
        self._folder: str = options['www']
        self._api_prefix = _prefix(options['api_prefix'])
        prefixes = [self._api_prefix, *([_prefix(options['www_prefix'])] if self._folder else [])]
        if len(set(prefixes)) < len(prefixes):
            raise CommandError('--api-prefix and --www-prefix must differ')
        self._longest_first = sorted(prefixes, key=len, reverse=True)

    async def serve(self, listener: socket.socket) -> None:
        """Serve until the task is cancelled."""
        app = web.Application()
        app.router.add_route('*', r'/{path:[\s\S]*}', self._handle)
        serving = running_app(app, shutdown_timeout=0.1, handler_cancellation=True, auto_decompress=False)
        async with self._relay.connections(), serving as new_connection:
            with closing(await asyncio.get_running_loop().create_server(new_connection, sock=listener)):
                await asyncio.Event().wait()

    async def _handle(self, request: web.Request) -> web.StreamResponse:
        path, mark, query = request.raw_path.partition('?')
        if not path.startswith('/') or '#' in path:  # the filters and the server must read the same path
            return plain_answer(400, 'Bad Request')
        if path != cleaned(path):
            return _moved(cleaned(path) + mark + query)
        if unquote(path) + '/' in self._longest_first:
            return _moved(f'{path}/{mark}{query}')
        for prefix in self._longest_first:
            below = _below(path, prefix)
            if below is None:
                continue
            if prefix != self._api_prefix:
                return _static(self._folder, below, path)
            api_path = path if prefix.startswith('/api') else below  # such a prefix chooses a part of the API
            if self._filter and not self._filter.accepts(request.method, api_path, request.headers.get('Host', '')):
                return plain_answer(403, 'Forbidden')
            return await self._relay.forward(request, api_path + mark + query)
        return _not_found()


def _prefix(text: str) -> str:
    prefix = text.removesuffix('/') + '/'
    if prefix != cleaned(prefix):
        raise CommandError(f'the prefix "{text}" must be a plain path that begins with a slash')
    return prefix


def _below(raw_path: str, prefix: str) -> str | None:
    """The rest of a path from the prefix's last slash on, still escaped; None if it has another prefix."""
    wanted = prefix.split('/')[:-1]
    *start, rest = raw_path.split('/', len(wanted))
    return f'/{rest}' if [*map(unquote, start)] == wanted else None


def _moved(location: str) -> web.Response:
    return web.Response(status=301, headers={'Location': location})


def _not_found() -> web.Response:
    return plain_answer(404, '404 page not found')


def _static(folder: str, below: str, raw_path: str) -> web.StreamResponse:
    """A file of the folder; for a directory its index.html, or else a list of its files."""
    file = folder + cleaned(unquote(below, errors='surrogateescape'))
    if os.path.isfile(file):
        return web.FileResponse(file)
    if not os.path.isdir(file):
        return _not_found()
    if not raw_path.endswith('/'):
        return _moved(f'{raw_path}/')
    if os.path.isfile(index := os.path.join(file, INDEX)):
        return web.FileResponse(index)
    try:
        with os.scandir(file) as entries:
            names = sorted(f'{entry.name}/' if entry.is_dir() else entry.name for entry in entries)
    except PermissionError:
        return plain_answer(403, 'Forbidden')
    links = ''.join(f'<a href="{quote(os.fsencode(name))}">{html.escape(name)}</a>\n' for name in names)
    page = f'<!doctype html>\n<pre>\n{links}</pre>\n'
    return web.Response(body=page.encode(errors='replace'), content_type='text/html', charset='utf-8')
