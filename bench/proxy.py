"""The service proxy against a direct connection: bytes a second, connections a second, round trips.

Backend, proxy and client are processes of their own; `cpu_us` is what the proxy's has used for each connection or
round trip, and `cpu_ms_per_gb` for each gigabyte. On a machine with fewer cores than processes the rates of both
sides are those of processes that wait for each other, CPU time is not.
"""

import asyncio
import contextlib
import multiprocessing
import socket
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import uvloop

from bench.common import Settings, latencies, now
from bench.figures import Figures, emit
from kcore.env import Env
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work

BACKEND = '127.20.0.1'
FRONT = '127.20.0.2'
PORT = 18080
BLOCK = bytes(1 << 20)
CLIENTS = 8


@dataclass(frozen=True)
class Destination:
    name: str
    host: str
    pid: int
    """The process whose CPU time is measured."""


async def backend(ready: Connection) -> None:
    """The backend server. It answers `d` with endless bytes, and echoes everything else, including datagrams."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError):
            while data := await reader.read(65536):
                writer.write(data)
                while data == b'd':
                    writer.write(BLOCK)
                    await writer.drain()
        writer.close()

    class Datagrams(asyncio.DatagramProtocol):
        def connection_made(self, transport: Any) -> None:
            self.transport = transport

        def datagram_received(self, data: bytes, addr: Any) -> None:
            self.transport.sendto(data, addr)

    await asyncio.start_server(serve, BACKEND, PORT, backlog=1024)
    await asyncio.get_running_loop().create_datagram_endpoint(Datagrams, (BACKEND, PORT))
    ready.send(True)
    await asyncio.Event().wait()


async def proxy(ready: Connection) -> None:
    ports = Ports(Work(Env.real(), lambda: 24), lambda *_: None)
    target = Target('d/s', 'd/s:x', (Backend(BACKEND, PORT),))
    ports.set('d/s', Plan({Frontend(p, FRONT, PORT): target for p in ('TCP', 'UDP')}, {}))
    ready.send(True)
    await asyncio.Event().wait()


@contextlib.contextmanager
def process(main: Callable[[Connection], Any]) -> Iterator[int]:
    """Run a server in a child process, and yield its pid once it serves."""
    mine, its = multiprocessing.Pipe()
    child = multiprocessing.get_context('fork').Process(target=lambda: uvloop.run(main(its)), daemon=True)
    child.start()
    mine.recv()
    try:
        yield child.pid or 0
    finally:
        child.kill()
        child.join()


def used_us(pid: int) -> float:
    return int(Path(f'/proc/{pid}/schedstat').read_text().split()[0]) / 1e3


def download(side: Destination, seconds: float) -> Figures:
    buffer = bytearray(1 << 20)
    total = 0
    with socket.create_connection((side.host, PORT)) as client:
        client.sendall(b'd')
        before = used_us(side.pid)
        began = now()
        while now() - began < seconds:
            total += client.recv_into(buffer)
        took = now() - began
        cpu = used_us(side.pid) - before
    found = Figures()
    found.add(mb_per_s=total / took / 1e6, cpu_ms_per_gb=cpu / 1e3 / (total / 1e9))
    return found


def timed(side: Destination, seconds: float, once: Callable[[], Any]) -> Figures:
    """Time repeated calls of `once`, one after the other in this process."""
    times: list[float] = []
    before = used_us(side.pid)
    end = now() + seconds
    while (started := now()) < end:
        once()
        times.append(now() - started)
    found = latencies(seconds, times)
    found.add(cpu_us=(used_us(side.pid) - before) / len(times))
    return found


def connections(side: Destination, seconds: float) -> Figures:
    """Measure short connections that exchange one byte each way, from several clients at once."""

    async def measure() -> list[float]:
        times: list[float] = []
        end = now() + seconds

        async def one() -> None:
            while (started := now()) < end:
                reader, writer = await asyncio.open_connection(side.host, PORT)
                writer.write(b'x')
                await reader.readexactly(1)
                writer.close()
                times.append(now() - started)

        await asyncio.gather(*(one() for _ in range(CLIENTS)))
        return times

    before = used_us(side.pid)
    times = uvloop.run(measure())
    found = latencies(seconds, times)
    found.add(cpu_us=(used_us(side.pid) - before) / len(times))
    return found


def round_trips(side: Destination, seconds: float) -> Figures:
    with socket.create_connection((side.host, PORT)) as client:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return timed(side, seconds, lambda: (client.send(b'x'), client.recv(16)))


def datagrams(side: Destination, seconds: float) -> Figures:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.connect((side.host, PORT))
        return timed(side, seconds, lambda: (client.send(b'x'), client.recv(16)))


CASES: dict[str, Callable[[Destination, float], Figures]] = {
    'bytes': download,
    f'connections, {CLIENTS} clients': connections,
    'TCP round trips': round_trips,
    'UDP round trips': datagrams,
}


def run(settings: Settings) -> None:
    settings.plan(len(CASES), 2 * settings.seconds)
    with process(backend) as behind, process(proxy) as between:
        direct = Destination('direct', BACKEND, behind)
        proxied = Destination('proxy', FRONT, between)
        for case, measure in CASES.items():
            mine = Figures()
            peer = Figures()
            for _ in settings.runs_of(case):
                for side, figures in ((proxied, mine), (direct, peer)):
                    for metric, [value] in measure(side, settings.seconds).values.items():
                        figures.add(**{metric: value})
            peer.values.pop('cpu_us', None)  # the backend's, which has another job
            peer.values.pop('cpu_ms_per_gb', None)
            emit('proxy', case, mine, ('direct', peer))
