"""The agent's `/volumes` routes, which backups call through `nodes/proxy`.

    POST /volumes/NAME/export[?snapshot=1]   responds with the volume's `archive`
    POST /volumes/NAME/import?size=BYTES     body: an archive that replaces the volume's data

Both are POST because that needs the verb `create`, like an exec into any pod of the node. Monitoring has only `get`.
A response is a series of frames: DATA, which may be empty to show that the node is alive, and last a RESULT in JSON.
"""

from __future__ import annotations

import asyncio
import contextlib
import struct
from typing import NoReturn

import orjson
import structlog
from aiohttp import web

from kcore.env import Env
from kcore.tasks import first
from knode.localvolumes.store import Store, converse

log = structlog.get_logger('knode.storage')

FRAME = struct.Struct('>cI')
"""The header of a response frame: its kind and length."""
DATA, RESULT = b'D', b'R'
BEAT_S = 5.0
NAME = '[a-z0-9][-a-z0-9.]*'
"""The pattern of a volume's name. The store's own directories begin with a dot."""


class VolumeHandlers:
    def __init__(self, store: Store, env: Env) -> None:
        self._store, self._env = store, env

    def routes(self) -> list[web.RouteDef]:
        volume = f'/volumes/{{name:{NAME}}}'
        return [web.post(f'{volume}/export', self._export), web.post(f'{volume}/import', self._import)]

    async def _export(self, request: web.Request) -> web.StreamResponse:
        return await _serve(
            request, 'export', self._store.home(request.match_info['name']), 'snapshot' in request.query
        )

    async def _import(self, request: web.Request) -> web.StreamResponse:
        name, size = request.match_info['name'], int(request.query.get('size', ''))
        return await _serve(request, 'replace', self._store.home(name), size, self._store.aside(name, self._env))


async def _serve(request: web.Request, *call: object) -> web.StreamResponse:
    response = web.StreamResponse(headers={'Content-Type': 'application/octet-stream'})
    begun = asyncio.Event()

    async def send(data: bytes, kind: bytes = DATA) -> None:
        await response.write(FRAME.pack(kind, len(data)) + data)

    async def begin() -> None:
        await response.prepare(request)  # only after the body: a client that is still sending reads nothing
        begun.set()

    async def beat() -> NoReturn:
        await begun.wait()
        while True:
            await send(b'')
            await asyncio.sleep(BEAT_S)

    async def work() -> None:
        result = await converse(call, request.content.iter_any(), sent=begin, receive=send)
        log.info('volume transferred', path=request.path, err=result.get('error', ''))
        await send(orjson.dumps(result), RESULT)

    with contextlib.suppress(ConnectionError):  # the client has left
        await first(work(), beat())
    return response
