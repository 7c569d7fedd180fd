"""The load that the benchmarks put on an API server, and its figures."""

import asyncio
from collections.abc import AsyncIterator, Iterable, Iterator

import orjson

from bench.common import latencies, now
from bench.figures import Figures
from tests.lab.apiserver import Connection, Server, connected, request
from tests.lab.usage import cpu_s

PODS = '/api/v1/namespaces/default/pods'
Cases = AsyncIterator[tuple[str, Figures]]
"""The figures of one run of some cases, each with the case's name."""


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
