"""A storm of new TLS connections with client certificates, and the gets of an established connection meanwhile."""

import asyncio
import itertools
import multiprocessing
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from pathlib import Path

import uvloop

from bench.api.harness import Cases, load
from bench.common import now
from bench.figures import Figures
from tests.lab.apiserver import Server, client_tls, connected, request

DIALLERS = 32
GET = request('GET', '/api/v1/namespaces/default')


def _storm(port: int, directory: Path, seconds: float) -> float:
    """Open connections for one request each, and return their rate per second."""
    server = Server(port, 0, client_tls(directory, 'kubernetes-admin', 'system:masters'))

    async def dial() -> int:
        count = 0
        while not count or now() - began < seconds:
            async with connected(server, 1) as (connection,):
                await connection.call(request('GET', '/livez'))
            count += 1
        return count

    async def dial_all() -> int:
        return sum(await asyncio.gather(*(dial() for _ in range(DIALLERS))))

    began = now()
    return uvloop.run(dial_all()) / (now() - began)


def _loop_cpu_s(server: Server) -> float:
    """The CPU time of the server's main thread. Source: the kernel's Documentation/scheduler/sched-stats.rst."""
    return int(Path(f'/proc/{server.pid}/schedstat').read_text().split()[0]) / 1e9


async def handshakes(server: Server, directory: Path, seconds: float) -> Cases:
    """Measure a storm of handshakes. `cpu_us` and `loop_cpu_us` are those of one connection, without gets."""
    quiet = await load(server, 1, itertools.repeat(GET), seconds / 3)
    with ProcessPoolExecutor(1, multiprocessing.get_context('spawn')) as pool:
        storm = partial(asyncio.get_running_loop().run_in_executor, pool, _storm, server.port, directory)
        await storm(0)  # the process has started
        cpu = server.cpu_s()
        loop_cpu = _loop_cpu_s(server)
        began = now()
        count = await storm(seconds / 2) * (now() - began)
        figures = Figures()
        figures.add(
            cpu_us=(server.cpu_s() - cpu) / count * 1e6, loop_cpu_us=(_loop_cpu_s(server) - loop_cpu) / count * 1e6
        )
        rate, gets = await asyncio.gather(storm(seconds), load(server, 1, itertools.repeat(GET), seconds))
    figures.add(
        handshakes_per_s=rate,
        get_p50_ms=gets.median('p50_ms'),
        get_p99_ms=gets.median('p99_ms'),
        quiet_get_p99_ms=quiet.median('p99_ms'),
    )
    yield 'handshakes', figures
