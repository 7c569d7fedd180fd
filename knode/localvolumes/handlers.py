"""The agent's `/volumes` routes, which backups call through `nodes/proxy`.

    POST /volumes/export                     body: a JSON list of names. Responds with these volumes from one moment
    POST /volumes/NAME/import?size=BYTES     body: an `archive` that replaces the volume's data

One item of that list may be `{"node": NAME, "paths": [...]}`, with the agent's own name and the paths of hand-made
volumes. They are sent as one tree of `roots`, and its result has the `paths` that each folder has.

All are POST because that needs the verb `create`, like an exec into any pod of the node. Monitoring has only `get`.
A response is a series of frames: DATA, which may be empty to show that the node is alive, and last a RESULT in JSON.
The first route sends such a series for each volume, after a frame VOLUME with its name.
"""

import asyncio
import contextlib
import re
import struct
from collections.abc import Coroutine
from typing import NoReturn

import orjson
import structlog
from aiohttp import web

from kcore.contracts.holders import normal_path
from kcore.env import Env
from kcore.meta.objects import Obj
from kcore.tasks import first
from knode.localvolumes import roots
from knode.localvolumes.export import Export
from knode.localvolumes.store import Call, VolumeStore, run_operations, stream_operation

log = structlog.get_logger('knode.storage')

FRAME_HEADER = struct.Struct('>cI')
"""The header of a response frame: its kind and length."""
DATA = b'D'
RESULT_FRAME = b'R'
VOLUME_FRAME = b'V'
BEAT_S = 5.0
VOLUME_NAME_PATTERN = '[a-z0-9][-a-z0-9.]*'
"""The pattern of a volume's name. The store's own directories begin with a dot."""


class VolumeHandlers:
    """The HTTP handlers of the `/volumes` routes."""

    def __init__(self, store: VolumeStore, env: Env, *, pause_max_s: float) -> None:
        self._store = store
        self._env = env
        self._pause_max_s = pause_max_s

    def routes(self) -> list[web.RouteDef]:
        return [
            web.post('/volumes/export', self._export),
            web.post(f'/volumes/{{name:{VOLUME_NAME_PATTERN}}}/import', self._import),
        ]

    async def _export(self, request: web.Request) -> web.StreamResponse:
        try:
            items = orjson.loads(await request.read())
        except ValueError:
            items = None
        if not isinstance(items, list) or not all(_is_name(item) or _names_paths(item) for item in items):
            raise web.HTTPBadRequest(text='the body must be a JSON list of names of volumes')
        answer = _Answer(request)
        await answer.begin()

        async def work() -> None:
            wanted = next(filter(_names_paths, items), None)
            hand_made = await self._select(wanted['node'], wanted['paths'], answer) if wanted else None
            export = Export(self._store, answer, self._env, pause_max_s=self._pause_max_s)
            await export.run(list(dict.fromkeys(filter(_is_name, items))), hand_made)

        return await answer.during(work())

    async def _select(self, name: str, paths: list[str], answer: _Answer) -> roots.Selection | None:
        """Find the hand-made volumes of an agent's machine. If that fails, send the error in their place."""
        try:
            node = self._store.agent(name)
            [result] = await run_operations(('find_in_roots', str(node.parent), roots.folders_beside(node), paths))
        except OSError as e:
            result = {'error': str(e)}
        if 'error' not in result:
            return roots.Selection(str(node.parent), result['found'])
        await answer.announce(roots.NAME)
        await answer.finish(roots.NAME, result)
        return None

    async def _import(self, request: web.Request) -> web.StreamResponse:
        name = request.match_info['name']
        call = (
            'replace',
            self._store.home(name),
            int(request.query.get('size', '')),
            self._store.aside(name, self._env),
        )
        answer = _Answer(request)

        async def work() -> None:
            # The answer begins only after the body: a client that is still sending reads nothing.
            await answer.finish(name, await stream_operation(call, request.content.iter_any(), sent=answer.begin))

        return await answer.during(work())


def _is_name(item: object) -> bool:
    return isinstance(item, str) and re.fullmatch(VOLUME_NAME_PATTERN, item) is not None


def _names_paths(item: object) -> bool:
    match item:
        case {'node': node, 'paths': list(paths)}:
            return _is_name(node) and all(
                isinstance(p, str) and '\0' not in p and str(normal_path(p)) == p for p in paths
            )
    return False


class _Answer:
    """The frames of one response. It is the `Receiver` of an export."""

    def __init__(self, request: web.Request) -> None:
        self._request = request
        self._response = web.StreamResponse(headers={'Content-Type': 'application/octet-stream'})
        self._begun = asyncio.Event()

    async def begin(self) -> None:
        await self._response.prepare(self._request)
        self._begun.set()

    async def during(self, work: Coroutine[object, object, None]) -> web.StreamResponse:
        """Do the work, and show meanwhile that the node is alive. The work is cancelled if the client leaves."""
        with contextlib.suppress(ConnectionError):
            await first(work, self._beat())
        return self._response

    async def announce(self, name: str) -> None:
        await self._send(name.encode(), VOLUME_FRAME)

    async def stream(self, name: str, call: Call) -> Obj:
        await self.announce(name)
        return await stream_operation(call, self._request.content.iter_any(), receive=self._send)

    async def finish(self, name: str, outcome: Obj) -> None:
        log.info('volume transferred', path=self._request.path, volume=name, err=outcome.get('error', ''))
        await self._send(orjson.dumps(outcome), RESULT_FRAME)

    async def _send(self, data: bytes, kind: bytes = DATA) -> None:
        await self._response.write(FRAME_HEADER.pack(kind, len(data)) + data)

    async def _beat(self) -> NoReturn:
        await self._begun.wait()
        while True:
            await self._send(b'')
            await asyncio.sleep(BEAT_S)
