"""A noisy neighbour: how long a quiet client and a controller's lease wait while another client floods the server.

Three clients with certificates of their own: `quiet` reads a pod at a steady pace, the controller manager renews its
lease, and `flood` keeps a hundred times as many requests under way as either, as fast as they are answered. `ratio` is
the 99th percentile under the flood over the one without it, measured in turn on one server, over all rounds.

The server is what is measured. A real flood comes from another machine, so here it runs in a separate process at the
lowest priority. `..._cpu` is the share of a core that each side used. `flood_times` is the number of flood requests
answered per quiet request: below 100, the server's speed limited the flood.

Cases: `read` floods with reads of a pod, `write` with patches of it, `list` with lists of five hundred pods, `refused`
with unknown tokens, `probe` with health checks, which are exempt for all clients, `connect` with a new
connection for each request.
"""

import asyncio
import dataclasses
import multiprocessing
import os
import ssl
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Protocol

import orjson
import uvloop

from bench.api import PODS, pod
from bench.common import Settings, now, percentile
from bench.figures import Figures, emit
from kcore.env import Env
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.lab import progress
from tests.lab.apiserver import Server, connected, request, serving
from tests.lab.usage import cpu_s

FLOOD_CONNECTIONS = 100
PACE_S = 0.02
ROUNDS = 2
WARM_S = 0.3
LISTED = 500
FLOOD_ARRIVES_S = 60.0
LOWEST_PRIORITY = 19
LEASES = '/apis/coordination.k8s.io/v1/namespaces/kube-system/leases'
MANAGER = 'system:kube-controller-manager'


def known_as(server: Server, directory: Path, name: str) -> Server:
    """Return a handle of the server that authenticates as the user `name`."""
    authority = Authority(directory / 'pki', Env.real())
    tls = ssl.create_default_context(cafile=str(authority.file))
    tls.load_cert_chain(*authority.ensure(Leaf(name.replace(':', '-'), name)))
    return dataclasses.replace(server, tls=tls)


async def allow(admin: Server, listed: int) -> None:
    """Create the objects of the measurement, and give all users the role `edit`."""
    group = 'rbac.authorization.k8s.io'
    binding = {
        'metadata': {'name': 'everybody'},
        'roleRef': {'kind': 'ClusterRole', 'name': 'edit', 'apiGroup': group},
        'subjects': [{'kind': 'Group', 'name': 'system:authenticated', 'apiGroup': group}],
    }
    lease = {'metadata': {'name': 'bench'}, 'spec': {'holderIdentity': 'bench', 'leaseDurationSeconds': 15}}
    async with connected(admin, 1) as (connection,):
        for path, body in (
            (f'/apis/{group}/v1/clusterrolebindings', orjson.dumps(binding)),
            (LEASES, orjson.dumps(lease)),
            (PODS, pod('quiet')),
            (PODS, pod('flood')),
        ):
            status, answer = await connection.call(request('POST', path, body))
            assert status == 201, answer
        for number in range(listed):
            await connection.call(request('POST', PODS, pod(f'listed-{number}')))


async def paced(server: Server, seconds: float, make: Callable[[int], bytes]) -> list[float]:
    """Latencies of one request at a time, every PACE_S; whatever is not answered with 200 is an error."""
    times: list[float] = []
    async with connected(server, 1) as (connection,):
        end = now() + seconds
        while (begun := now()) < end:
            status, answer = await connection.call(make(len(times)))
            if status != 200:
                raise RuntimeError(f'{status}: {answer[:200]!r}')
            times.append(now() - begun)
            await asyncio.sleep(max(0.0, begun + PACE_S - now()))
    return times


def _floods() -> dict[str, bytes]:
    """The request that each case floods with."""
    label = b'{"metadata":{"labels":{"a":"b"}}}'
    read = request('GET', f'{PODS}/flood')
    return {
        'read': read,
        'write': request('PATCH', f'{PODS}/flood', label, 'application/merge-patch+json'),
        'list': request('GET', f'{PODS}?limit={LISTED}'),
        'refused': read.replace(b'Host: x', b'Host: x\r\nAuthorization: Bearer unknown'),
        'probe': request('GET', '/livez'),
        'connect': read,
    }


class Flood(Protocol):
    """The state that the flooding process shares with the benchmark."""

    answered: Any
    arrived: Any
    """Set when every client has been answered once."""


async def _flood(server: Server, case: str, connections: int, flood: Flood) -> None:
    data = _floods()[case]
    first = asyncio.Barrier(connections + 1)

    async def client() -> None:
        begun = False
        while True:
            async with connected(server, 1) as (connection,):
                while True:
                    await connection.call(data)
                    flood.answered.value += 1
                    if not begun:
                        begun = True
                        await first.wait()
                    if case == 'connect':
                        break

    async with asyncio.TaskGroup() as group:
        for _ in range(connections):
            group.create_task(client())
        await first.wait()
        flood.arrived.set()


def _flooder(port: int, directory: Path, case: str, connections: int, flood: Flood) -> None:
    os.nice(LOWEST_PRIORITY)
    anonymous = Server(port, 0, ssl.create_default_context(cafile=str(Authority(directory / 'pki', Env.real()).file)))
    server = anonymous if case in {'refused', 'probe'} else known_as(anonymous, directory, 'flood')
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(_flood(server, case, connections, flood))


@dataclasses.dataclass
class Flooding:
    pid: int
    answered: Any
    arrived: Any


@contextmanager
def flooding(server: Server, directory: Path, case: str, connections: int) -> Iterator[Flooding]:
    """Run a flood during the block, which begins when the flood is at full rate."""
    context = multiprocessing.get_context('spawn')
    flood = Flooding(0, context.Value('Q', 0, lock=False), context.Event())
    child = context.Process(target=_flooder, args=(server.port, directory, case, connections, flood))
    child.start()
    assert child.pid is not None
    flood.pid = child.pid
    try:
        if not flood.arrived.wait(FLOOD_ARRIVES_S):
            raise RuntimeError(f'the flood did not come up within {FLOOD_ARRIVES_S} s')
        yield flood
    finally:
        child.kill()
        child.join()


async def both(quiet: Server, manager: Server, seconds: float) -> tuple[list[float], list[float]]:
    read = request('GET', f'{PODS}/quiet')

    def renewal(number: int) -> bytes:
        body = b'{"spec":{"leaseTransitions":%d}}' % number
        return request('PATCH', f'{LEASES}/bench', body, 'application/merge-patch+json')

    quiet_times, lease_times = await asyncio.gather(
        paced(quiet, seconds, lambda _: read), paced(manager, seconds, renewal)
    )
    return quiet_times, lease_times


class FloodCase:
    """All rounds of one kind of flood."""

    def __init__(self) -> None:
        self.figures = Figures()
        self.times: dict[str, tuple[list[float], list[float]]] = {'quiet': ([], []), 'lease': ([], [])}
        """Latencies without and with the flood."""

    def add(self, number: int, times: tuple[list[float], list[float]]) -> None:
        for (_, kept), taken in zip(self.times.items(), times, strict=True):
            kept[number].extend(taken)

    def sum_up(self) -> Figures:
        for who, (alone, crowded) in self.times.items():
            for rank, p in (('p50', 0.5), ('p99', 0.99)):
                first = percentile(sorted(alone), p)
                second = percentile(sorted(crowded), p)
                self.figures.add(
                    **{
                        f'{who}_{rank}_ms': first * 1000,
                        f'{who}_{rank}_flooded_ms': second * 1000,
                        f'{who}_{rank}_ratio': second / first,
                    }
                )
        self.figures.add(quiet_samples=len(self.times['quiet'][1]))
        return self.figures


def measure(runner: asyncio.Runner, directory: Path, admin: Server, name: str, settings: Settings) -> Figures:
    quiet = known_as(admin, directory, 'quiet')
    manager = known_as(admin, directory, MANAGER)
    case = FloodCase()
    for _ in range(1 if settings.smoke else ROUNDS * settings.runs):
        case.add(0, runner.run(both(quiet, manager, settings.seconds)))
        connections = 5 if settings.smoke else FLOOD_CONNECTIONS
        with flooding(admin, directory, name, connections) as flood:
            pids = {'server': admin.pid, 'flood': flood.pid, 'clients': os.getpid()}
            begun = now()
            answered = flood.answered.value
            before = {who: cpu_s(pid) for who, pid in pids.items()}
            times = runner.run(both(quiet, manager, settings.seconds))
            took = now() - begun
            answered = flood.answered.value - answered
            case.figures.add(**{f'{who}_cpu': (cpu_s(pid) - before[who]) / took for who, pid in pids.items()})
        case.add(1, times)
        case.figures.add(flood_per_s=answered / took, flood_times=answered / max(len(times[0]), 1))
    return case.sum_up()


def run(settings: Settings) -> None:
    with tempfile.TemporaryDirectory(prefix='bench-fairness-') as name:
        directory = Path(name)
        loop = asyncio.Runner(loop_factory=uvloop.new_event_loop)
        with serving('memory://', directory, ()) as (admin, _), loop as runner:
            runner.run(allow(admin, 5 if settings.smoke else LISTED))
            runner.run(both(known_as(admin, directory, 'quiet'), known_as(admin, directory, MANAGER), WARM_S))
            wanted = filter(partial(settings.wants, 'fairness'), _floods())
            for case in progress.steps(wanted, ROUNDS * settings.runs * (2 * settings.seconds + 2)):
                emit('fairness', case, measure(runner, directory, admin, case, settings))
