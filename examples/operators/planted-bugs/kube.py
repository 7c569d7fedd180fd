"""A minimal client and control loop for the namespace `default`. Its cache lists and watches as client-go's does."""

import asyncio
import base64
import json
import os
import re
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import yaml

Obj = dict[str, Any]
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]
WATCHED = ('databases', 'secrets', 'configmaps', 'persistentvolumeclaims')
RETRY_S = 2


class ApiError(Exception):
    """The API server refused a request."""


def url(path: str) -> str:
    group = 'apis/example.com' if path.startswith('databases') else 'api'
    return f'/{group}/v1/namespaces/default/{path}'


class Api:
    """A client for the first cluster in $KUBECONFIG. A path is `PLURAL` or `PLURAL/NAME`."""

    def __init__(self) -> None:
        config = yaml.safe_load(Path(os.environ['KUBECONFIG']).read_text())
        cluster = config['clusters'][0]['cluster']
        self._server = urlsplit(cluster['server'])
        self._tls = ssl.create_default_context(cadata=base64.b64decode(cluster['certificate-authority-data']).decode())
        self._token = config['users'][0]['user']['token']
        self._idle: list[Connection] = []

    async def get(self, path: str) -> Obj:
        """Read from the server. The result is empty if there is no such object."""
        return await self._call('GET', path, ignored='NotFound')

    async def create(self, path: str, obj: Obj) -> Obj:
        """Create an object. The result is empty if it exists already."""
        return await self._call('POST', path, obj, ignored='AlreadyExists')

    async def patch(self, path: str, changes: Obj) -> None:
        await self._call('PATCH', path, changes)

    async def delete(self, path: str) -> None:
        await self._call('DELETE', path, ignored='NotFound')

    async def watch(self, path: str, version: str) -> AsyncIterator[Obj]:
        rest = b''
        async for chunk in self._send('GET', f'{path}?watch=true&resourceVersion={version}', b''):
            *lines, rest = (rest + chunk).split(b'\n')
            for line in lines:
                yield json.loads(line)

    async def _call(self, method: str, path: str, obj: Obj | None = None, *, ignored: str = '') -> Obj:
        body = json.dumps(obj).encode() if obj else b''
        answer: Obj = json.loads(b''.join([chunk async for chunk in self._send(method, path, body)]))
        if answer.get('status') != 'Failure':
            return answer
        if answer.get('reason') == ignored:
            return {}
        raise ApiError(answer['message'])

    async def _send(self, method: str, path: str, body: bytes) -> AsyncIterator[bytes]:
        """Make one HTTP request, and yield the parts of the response's body."""
        media = 'merge-patch+json' if method == 'PATCH' else 'json'
        head = (
            f'{method} {url(path)} HTTP/1.1\r\nHost: {self._server.netloc}\r\n'
            f'Authorization: Bearer {self._token}\r\nUser-Agent: database-operator\r\n'
            f'Content-Type: application/{media}\r\nContent-Length: {len(body)}\r\n\r\n'
        )
        reader, writer = await self._connection()
        try:
            writer.write(head.encode() + body)
            length = re.search(rb'(?im)^content-length: *(\d+)', await reader.readuntil(b'\r\n\r\n'))
            if length:
                yield await reader.readexactly(int(length[1]))
            else:
                while size := int(await reader.readuntil(b'\r\n'), 16):
                    yield (await reader.readexactly(size + 2))[:size]
                await reader.readuntil(b'\r\n')  # the empty line after the last chunk
        except BaseException:
            writer.close()  # the next request would read the rest of this response
            raise
        self._idle.append((reader, writer))

    async def _connection(self) -> Connection:
        """An idle connection, or else a new one. A TLS handshake costs the server more than several requests."""
        while self._idle:
            reader, writer = self._idle.pop()
            if not (reader.at_eof() or writer.is_closing()):
                return reader, writer
            writer.close()
        return await asyncio.open_connection(self._server.hostname, self._server.port, ssl=self._tls)


async def follow(api: Api, plural: str, cache: dict[str, Obj], changed: asyncio.Event) -> None:
    """Keep a cache current. The first list accepts any version, so a lagging API server may answer with an old one."""
    version = '0'
    while True:
        try:
            listed = await api.get(f'{plural}?resourceVersion={version}')
            version = ''
            cache.clear()
            cache.update({obj['metadata']['name']: obj for obj in listed['items']})
            changed.set()
            async for event in api.watch(plural, listed['metadata']['resourceVersion']):
                if event.get('type', 'ERROR') == 'ERROR':
                    raise ApiError(event.get('object', event)['message'])
                name = event['object']['metadata']['name']
                cache[name] = event['object']
                if event['type'] == 'DELETED':
                    del cache[name]
                changed.set()
        except (ApiError, OSError, EOFError) as e:
            print(f'the watch of {plural} ended: {e}', flush=True)
        await asyncio.sleep(RETRY_S)


async def run(reconcile: Callable[[Api, Obj], Awaitable[None]]) -> None:
    """Reconcile each cached Database after every change, and again after an error."""
    api = Api()
    changed = asyncio.Event()
    caches: dict[str, dict[str, Obj]] = {plural: {} for plural in WATCHED}
    async with asyncio.TaskGroup() as group:
        for plural, cache in caches.items():
            group.create_task(follow(api, plural, cache, changed))
        while await changed.wait():
            changed.clear()
            for name, database in list(caches['databases'].items()):
                print(f'reconciling {name} at version {database["metadata"]["resourceVersion"]}', flush=True)
                try:
                    await reconcile(api, database)
                except (ApiError, OSError, EOFError) as e:
                    print(f'{name} will be retried: {e}', flush=True)
                    asyncio.get_running_loop().call_later(RETRY_S, changed.set)
