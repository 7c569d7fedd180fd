"""An API server in its own process, and a bare HTTP/1.1 client that loads it."""

import asyncio
import contextlib
import os
import ssl
import subprocess
import sys
import threading
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import orjson

from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.lab.usage import cpu_s


@dataclass(frozen=True)
class Server:
    port: int
    pid: int
    tls: ssl.SSLContext
    store_pids: Sequence[int] = ()

    def cpu_s(self) -> float:
        return cpu_s(self.pid)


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
    variables = os.environ | {'KAPI_REQUIRE_DEFAULT_ACCOUNT': 'false'}  # an older checkout would refuse the flag
    began = time.perf_counter()
    with subprocess.Popen(argv, cwd=checkout, env=variables, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        line = next((line for line in process.stderr if '"serving"' in line), '')
        took = time.perf_counter() - began
        address = orjson.loads(line)['address']
        threading.Thread(target=process.stderr.read, daemon=True).start()  # a full pipe would hold the server
        try:
            yield Server(int(address.rpartition(':')[2]), process.pid, tls), took
        finally:
            process.terminate()
