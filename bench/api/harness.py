"""An API server in its own process, and a bare HTTP/1.1 client that loads it."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
import subprocess
import sys
import threading
from collections.abc import AsyncIterator, Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import orjson

from bench.common import cpu_s, latencies, now
from bench.figures import Figures
from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf

PODS = '/api/v1/namespaces/default/pods'
Cases = AsyncIterator[tuple[str, Figures]]
"""One run of some cases, each with its name."""


@dataclass(frozen=True)
class Server:
    port: int
    pid: int
    tls: ssl.SSLContext
    store_pids: Sequence[int] = ()

    def cpu_s(self) -> float:
        return cpu_s(self.pid)


def pod(name: str) -> bytes:
    container = {
        'name': 'c',
        'image': 'busybox',
        'command': ['sleep', '1'],
        'ports': [{'containerPort': 80}],
        'resources': {'requests': {'cpu': '10m', 'memory': '16Mi'}},
        'env': [{'name': 'A', 'value': 'b'}],
    }
    return orjson.dumps(
        {
            'apiVersion': 'v1',
            'kind': 'Pod',
            'metadata': {'name': name, 'labels': {'app': 'bench'}},
            'spec': {'containers': [container]},
        }
    )


def request(method: str, path: str, body: bytes = b'', media: str = 'application/json') -> bytes:
    return (
        f'{method} {path} HTTP/1.1\r\nHost: x\r\nAccept: application/json\r\nUser-Agent: bench/1\r\n'
        f'Content-Type: {media}\r\nContent-Length: {len(body)}\r\n\r\n'
    ).encode() + body


class Connection:
    """One keep-alive connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def call(self, data: bytes) -> tuple[int, bytes]:
        """Send a request, and return the response's status and body."""
        self._writer.write(data)
        head = await self._reader.readuntil(b'\r\n\r\n')
        at = head.index(b'Content-Length: ') + 16
        return int(head[9:12]), await self._reader.readexactly(int(head[at : head.index(b'\r', at)]))

    async def stream(self, data: bytes) -> asyncio.StreamReader:
        self._writer.write(data)
        head = await self._reader.readuntil(b'\r\n\r\n')
        assert b' 200 ' in head, head
        return self._reader

    def close(self) -> None:
        self._writer.close()


@contextlib.asynccontextmanager
async def connected(server: Server, count: int) -> AsyncIterator[list[Connection]]:
    dials = (asyncio.open_connection('127.0.0.1', server.port, ssl=server.tls, limit=1 << 26) for _ in range(count))
    opened = [Connection(*streams) for streams in await asyncio.gather(*dials)]
    try:
        yield opened
    finally:
        for connection in opened:
            connection.close()


MANY_IN_FLIGHT = ('--max-requests-inflight', '4000', '--max-mutating-requests-inflight', '4000')


def client_tls(directory: Path, name: str, *groups: str) -> ssl.SSLContext:
    """A client's TLS context, with a certificate that the server of this directory accepts."""
    authority = Authority(directory / 'pki', Env.real())
    pair = authority.ensure(Leaf(name.removeprefix('kubernetes-'), name, groups=groups))
    tls = ssl.create_default_context(cafile=str(authority.file))
    tls.load_cert_chain(*pair)
    return tls


@contextlib.contextmanager
def serving(
    storage: str,
    directory: Path,
    flags: Sequence[str] = MANY_IN_FLIGHT,
    module: str = 'kapi',
    checkout: Path | None = None,
) -> Iterator[tuple[Server, float]]:
    """A server process, and the seconds from its start to its readiness."""
    tls = client_tls(directory, 'kubernetes-admin', 'system:masters')
    authority = Authority(directory / 'pki', Env.real())
    cert, key = authority.ensure(Leaf('apiserver', 'kube-apiserver', serves=('127.0.0.1', 'localhost')))
    argv = [sys.executable, '-m', module, '--listen', '127.0.0.1:0', '--storage', storage, '--tls-cert', str(cert)]
    argv += ['--tls-key', str(key), '--client-ca', str(authority.file), *flags]
    began = now()
    with subprocess.Popen(argv, cwd=checkout, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        line = next((line for line in process.stderr if '"serving"' in line), '')
        took = now() - began
        address = orjson.loads(line)['address']
        threading.Thread(target=process.stderr.read, daemon=True).start()  # a full pipe would hold the server
        try:
            yield Server(int(address.rpartition(':')[2]), process.pid, tls), took
        finally:
            process.terminate()


def cost(cpu: float, count: int) -> dict[str, float]:
    """The figures of `count` operations that took the server `cpu` seconds."""
    return {'cpu_us': cpu / count * 1e6, 'per_core_per_s': count / cpu if cpu else 0.0}


async def load(server: Server, clients: int, requests: Iterator[bytes], seconds: float = float('inf')) -> Figures:
    """Load the server until requests or seconds run out. Each client sends its next request when the last succeeded."""
    times: list[float] = []

    async def client(connection: Connection) -> None:
        for data in requests:
            start = now()
            status, body = await connection.call(data)
            if status >= 300:
                raise RuntimeError(f'{status}: {body[:300]!r}')
            times.append(now() - start)
            if start - began > seconds:
                return

    async with connected(server, clients) as connections:
        for connection in connections:  # the server's half of the handshake is not measured
            await connection.call(request('GET', '/livez'))
        store_cpu = sum(map(cpu_s, server.store_pids))
        cpu = server.cpu_s()
        began = now()
        await asyncio.gather(*map(client, connections))
        figures = latencies(now() - began, times)
        figures.add(**cost(server.cpu_s() - cpu, len(times)))
        if server.store_pids:
            figures.add(store_cpu_us=(sum(map(cpu_s, server.store_pids)) - store_cpu) / len(times) * 1e6)
    return figures


async def create_all(server: Server, path: str, bodies: Iterable[bytes]) -> None:
    await load(server, 32, (request('POST', path, body) for body in bodies))
