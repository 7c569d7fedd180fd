"""A client with which `bench growth` fills and reads an API server, ours or that of Kubernetes."""

import asyncio
import base64
import contextlib
import os
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import aiohttp
import orjson

from bench.common import kstore
from kapi.storage.encryption import KEY_BYTES
from kcore.meta.objects import Obj
from tests.lab.apiserver import MANY_IN_FLIGHT, Server, serving

JSON = 'application/json'
PROTOBUF = 'application/vnd.kubernetes.protobuf'
YAML = 'application/yaml'
TABLE = f'{JSON};as=Table;g=meta.k8s.io;v=v1'
METADATA = f'{PROTOBUF};as=PartialObjectMetadataList;g=meta.k8s.io;v=v1'
WRITERS = 8
SERVICE_CIDR = '127.96.0.0/16'
POLL_S = 0.01
PATIENCE_S = 120.0

Starter = Callable[[], contextlib.AbstractContextManager[Server]]
"""Starts an API server. Each call gives a new process over the same data."""


class Refused(RuntimeError):
    """The API server has answered a request of the benchmark with an error."""

    def __init__(self, response: aiohttp.ClientResponse, body: bytes) -> None:
        super().__init__(f'{response.method} {response.url.path}: {response.status}: {body[:300]!r}')
        self.status = response.status


@contextlib.contextmanager
def our_servers() -> Iterator[Starter]:
    """A store of one member, for API servers that encrypt Secrets and keep a history, as those of a cluster do."""
    with kstore(1) as target, tempfile.TemporaryDirectory(prefix='bench-growth-') as directory:
        host, port = target.endpoints[0]
        keys = Path(directory) / 'keys'
        keys.write_bytes(b'bench ' + base64.b64encode(os.urandom(KEY_BYTES)))
        flags = (
            *MANY_IN_FLIGHT,
            *('--history-dir', f'{directory}/history'),
            *('--encryption-key-file', str(keys)),
            *('--service-cidr', SERVICE_CIDR),
        )

        @contextlib.contextmanager
        def start() -> Iterator[Server]:
            with serving(f'kstore://{host}:{port}', Path(directory), flags) as (server, _):
                yield Server(server.port, server.pid, server.tls, target.pids)

        yield start


class ApiClient:
    """An administrator's requests. All methods raise Refused."""

    def __init__(self, session: aiohttp.ClientSession) -> None:
        self._session = session

    @contextlib.asynccontextmanager
    async def open(
        self, method: str, path: str, body: Obj | None = None, *, accept: str = JSON, encoding: str = 'identity'
    ) -> AsyncIterator[aiohttp.StreamReader]:
        """Send a request, and give the body of its response as a stream. A PATCH is a merge patch."""
        media = 'application/merge-patch+json' if method == 'PATCH' else JSON
        headers = {'Accept': accept, 'Accept-Encoding': encoding, 'Content-Type': media}
        data = None if body is None else orjson.dumps(body)
        async with self._session.request(method, path, data=data, headers=headers) as response:
            if not response.ok:
                raise Refused(response, await response.read())
            yield response.content

    async def ask(self, method: str, path: str, body: Obj | None = None) -> Any:
        async with self.open(method, path, body) as stream:
            return orjson.loads(await stream.read())

    async def create(self, objects: Iterable[tuple[str, Obj]]) -> None:
        """Create objects, each in the collection at its path, several at a time."""
        remaining = iter(objects)

        async def write() -> None:
            for path, obj in remaining:
                await self.ask('POST', path, obj)

        await asyncio.gather(*(write() for _ in range(WRITERS)))

    async def read(self, path: str, accept: str = JSON, encoding: str = 'identity') -> None:
        """Read a response to its end, and keep nothing of it."""
        async with self.open('GET', path, accept=accept, encoding=encoding) as stream:
            async for _ in stream.iter_any():
                pass

    async def watch(self, path: str, events: int, accept: str = JSON) -> None:
        """Read so many events of a watch in JSON, and end it."""
        async with self.open('GET', path, accept=accept) as stream:
            async for chunk in stream.iter_any():
                events -= chunk.count(b'\n')
                if events <= 0:
                    return
        raise RuntimeError(f'the watch {path} ended {events} events early')

    async def until(self, path: str, is_reached: Callable[[Any], object] = bool) -> None:
        """Get a path until it exists, and the server's response passes the test."""
        async with asyncio.timeout(PATIENCE_S):
            while not is_reached(await patiently(lambda: self.ask('GET', path))):
                await asyncio.sleep(POLL_S)


async def patiently[T](request: Callable[[], Awaitable[T]]) -> T:
    """Repeat a request while its kind is not served yet, or while Kubernetes fills its cache of the kind."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            try:
                return await request()
            except Refused as e:
                if e.status not in {404, 429}:
                    raise
            await asyncio.sleep(POLL_S)


@contextlib.asynccontextmanager
async def client_of(server: Server) -> AsyncIterator[ApiClient]:
    async with aiohttp.ClientSession(
        f'https://127.0.0.1:{server.port}',
        connector=aiohttp.TCPConnector(ssl=server.tls, limit=0, keepalive_timeout=PATIENCE_S),
        auto_decompress=False,
    ) as session:
        yield ApiClient(session)
