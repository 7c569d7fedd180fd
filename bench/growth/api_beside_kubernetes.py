"""Four cases of an API server with a large state. With `--vs kubernetes`, kube-apiserver does the same on one etcd.

Neither has controllers. `waited_ms` is the slowest response to another client, which keeps asking for a namespace.
"""

import asyncio
import contextlib
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from pathlib import Path
from urllib.parse import urlsplit

import psutil

from bench.common import CannotRun, Settings, now
from bench.control_plane.planes import Upstream
from bench.figures import Figures, emit
from bench.growth import SMOKE_FRACTION, holds
from bench.growth.api_client import ApiClient, client_of, our_servers, patiently
from bench.growth.api_states import CORE, CustomObjects, Definitions, PodsUnderQuota, Secrets
from kapi.server import openapiv2
from kclient import kubeconfig
from kcore.env import Env
from tests.lab.apiserver import Server
from tests.lab.upstream import SetupError, Side, start_api_server, start_etcd
from tests.lab.usage import cpu_s

PODS_CREATED = 200
ASK_PAUSE_S = 0.005
SETTLE_S = 6.0
"""The pause in which a server finishes the writes that belong to a fill."""
IDLE_S = 34.0
SECRETS = 1_000

Measure = Callable[[Server, ApiClient, int, Figures], Awaitable[None]]


@contextlib.contextmanager
def _ours() -> Iterator[Server]:
    with our_servers() as start, start() as server:
        yield server


@contextlib.contextmanager
def _theirs(upstream: Upstream) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix='bench-') as folder, contextlib.ExitStack() as stack:
        side = Side('kubernetes', Path(folder), stack, upstream.folder)
        side.gates = upstream.gates
        start_api_server(side, start_etcd(side), '--profiling=false')
        side.wait_until_ready()
        config = kubeconfig.load(side.kubeconfig, Env.real())
        port = urlsplit(config.servers[0]).port
        assert port is not None
        pids = side.pids()
        yield Server(port, pids['api'], config.ssl_context(), [pids['store-0']])


@contextlib.asynccontextmanager
async def _beside_a_reader(server: Server, figures: Figures) -> AsyncIterator[None]:
    """Measure the block, while another client keeps asking. Its requests are part of `cpu_s`."""
    waits: list[float] = []

    async def keep_asking(client: ApiClient) -> None:
        while True:
            began = now()
            await client.ask('GET', CORE)
            waits.append(now() - began)
            await asyncio.sleep(ASK_PAUSE_S)

    async with client_of(server) as client, asyncio.TaskGroup() as group:
        await client.ask('GET', CORE)
        asking = group.create_task(keep_asking(client))
        cpu = server.cpu_s()
        began = now()
        yield
        figures.add(whole_s=now() - began, cpu_s=server.cpu_s() - cpu)
        answered = len(waits)
        while len(waits) == answered:
            await asyncio.sleep(ASK_PAUSE_S)
        asking.cancel()
    figures.add(waited_ms=max(waits) * 1000)


async def _pod_under_a_quota(server: Server, client: ApiClient, count: int, figures: Figures) -> None:
    pods = PodsUnderQuota(client, count)
    await pods.fill()
    store_cpu = sum(map(cpu_s, server.store_pids))
    await holds.small_operation(figures, pods.change, server.pid, repeats=PODS_CREATED, name='cpu_ms')
    figures.add(store_cpu_ms=(sum(map(cpu_s, server.store_pids)) - store_cpu) / (PODS_CREATED + 1) * 1000)


async def _openapi(server: Server, client: ApiClient, count: int, figures: Figures) -> None:
    await Definitions(client, count).fill()
    async with _beside_a_reader(server, figures):
        await client.read('/openapi/v2', openapiv2.MEDIA_TYPE)


async def _list_after_an_edit(server: Server, client: ApiClient, count: int, figures: Figures) -> None:
    things = CustomObjects(client, count)
    await things.fill()
    async with _beside_a_reader(server, figures):
        await things.edit()
        await patiently(lambda: client.read(things.converted))


async def _idle_writes(server: Server, client: ApiClient, count: int, figures: Figures) -> None:
    """The bytes that the API server and its store write to files while nothing happens, without and with Secrets."""
    scale = count / SECRETS

    def written_kb() -> float:
        return sum(psutil.Process(pid).io_counters().write_bytes for pid in (server.pid, *server.store_pids)) / 1000

    async def rate() -> float:
        await asyncio.sleep(SETTLE_S * scale)
        before = written_kb()
        await asyncio.sleep(IDLE_S * scale)
        return (written_kb() - before) / (IDLE_S * scale)

    figures.add(empty_kb_per_s=await rate())
    await Secrets(client, count).fill()
    figures.add(full_kb_per_s=await rate())


CASES: dict[str, tuple[Measure, int]] = {
    'api-pod-under-a-quota': (_pod_under_a_quota, 2_000),
    'api-openapi': (_openapi, 300),
    'api-list-after-an-edit': (_list_after_an_edit, 5_000),
    'api-idle-writes': (_idle_writes, SECRETS),
}
"""Each case with its number of objects."""


def run(settings: Settings) -> None:
    wanted = {name: case for name, case in CASES.items() if settings.wants('growth', name)}
    try:
        upstream = Upstream.find(settings.programs) if settings.kubernetes and wanted else None
    except SetupError as error:
        raise CannotRun(str(error)) from error
    settings.plan(len(wanted), 120 if upstream else 40)
    for name, (measure, size) in wanted.items():
        count = size // SMOKE_FRACTION if settings.smoke else size
        ours = Figures()
        theirs = Figures()
        for _ in settings.runs_of(name):
            with _ours() as server:
                asyncio.run(_measured(measure, server, count, ours))
            if upstream:
                with _theirs(upstream) as server:
                    asyncio.run(_measured(measure, server, count, theirs))
        emit('growth', f'{name}/{count}', ours, (upstream.name, theirs) if upstream else None)


async def _measured(measure: Measure, server: Server, count: int, figures: Figures) -> None:
    async with client_of(server) as client:
        await measure(server, client, count, figures)
