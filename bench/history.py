"""What the history adds to a write, what it takes on disk, and how long its queries take.

Two API servers, one of them without a history, get the same writes in alternating rounds. Each has a store of one
member. The CPU time of a round includes writing the history.
"""

import asyncio
import contextlib
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path

import uvloop

from bench.api import PODS, pod
from bench.common import Settings, kstore, now
from bench.figures import Figures, emit
from kcore.contracts.causes import CAUSE_HEADER, Cause
from tests.lab import progress
from tests.lab.apiserver import Connection, Server, connected, request, serving

CLIENTS = 10
ROUNDS = 10
WRITES = 500
TIMELINE = '/kubeling/timeline'
CHANGE = b'{"metadata":{"annotations":{"turn":"%d"}}}'
CASES: dict[str, Callable[[int], bytes]] = {
    'create': lambda n: request('POST', PODS, pod(f'p{n}')),
    'patch': lambda n: request('PATCH', f'{PODS}/p{n % WRITES}', CHANGE % n, 'application/merge-patch+json'),
}
QUERIES = {
    'get': f'{PODS}/p1?asOf=0s',
    'list': f'{PODS}?asOf=0s',
    'history': f'/kubeling/history{PODS}/p1',
    'why': f'/kubeling/why{PODS}/p1',
    'diff': '/kubeling/diff?namespace=default&from=1h',
}


def _caused(data: bytes, number: int) -> bytes:
    owner = 'apps/replicasets/default/bench@'
    cause = Cause(controller='replicaset', reconcile=str(number), object=owner, trigger=f'{owner}{number}')
    return data.replace(b'Host: x', f'Host: x\r\n{CAUSE_HEADER}: {cause.header()}'.encode(), 1)


async def _send(connection: Connection, requests: Iterator[bytes]) -> None:
    for data in requests:
        status, body = await connection.call(data)
        assert status < 300, body


async def _writes(servers: dict[str, Server], case: str, rounds: int, writes: int) -> None:
    async with contextlib.AsyncExitStack() as stack:
        pools = [await stack.enter_async_context(connected(server, CLIENTS)) for server in servers.values()]
        before = {name: server.cpu_s() for name, server in servers.items()}
        for turn in range(rounds):
            for pool in pools[:: 1 if turn % 2 else -1]:
                requests = (_caused(CASES[case](n), n) for n in range(turn * writes, (turn + 1) * writes))
                await asyncio.gather(*(_send(connection, requests) for connection in pool))
        for pool in pools:
            await pool[0].call(request('GET', TIMELINE))  # a query flushes the history
    used = {name: (server.cpu_s() - before[name]) / (rounds * writes) * 1e6 for name, server in servers.items()}
    figures = Figures()
    figures.add(cpu_us=used['on'], cpu_without_us=used['off'])
    emit('history', case, figures)


async def _queries(server: Server) -> None:
    async with connected(server, 1) as (connection,):
        for name, path in QUERIES.items():
            figures = Figures()
            for _ in range(3):
                began = now()
                cpu = server.cpu_s()
                await _send(connection, iter([request('GET', path)]))
                figures.add(wall_ms=(now() - began) * 1000, cpu_ms=(server.cpu_s() - cpu) * 1000)
            emit('history', name, figures)


def run(settings: Settings) -> None:
    rounds, writes = (1, 20) if settings.smoke else (ROUNDS, WRITES)
    with tempfile.TemporaryDirectory(prefix='bench-history-') as directory:
        files = Path(directory) / 'history'
        with contextlib.ExitStack() as stack, asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            servers = {}
            for name, flags in {'on': ('--history-dir', str(files)), 'off': ('--history-retention-s', '0')}.items():
                ((host, port),) = stack.enter_context(kstore(1)).endpoints
                servers[name], _ = stack.enter_context(serving(f'kstore://{host}:{port}', Path(directory), flags))
            for case in progress.steps(CASES, rounds * writes / 200):
                runner.run(_writes(servers, case, rounds, writes))
            runner.run(_queries(servers['on']))
        figures = Figures()
        figures.add(bytes_per_write=sum(f.stat().st_size for f in files.iterdir()) / (len(CASES) * rounds * writes))
        emit('history', 'disk', figures)
