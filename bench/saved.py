"""`python -m bench saved`: a cluster with PostgreSQL, its data and many CRDs is saved, and a copy starts from the file.

The copy has three store members and two nodes. Its time runs from the start of `kctl` until a query through the
database's Service is answered. The database was running at the save, so it first replays its log.
"""

import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path

import orjson

from bench.common import Settings, now
from bench.definitions import definition
from bench.figures import Figures, emit
from bench.footprint import processes
from bench.images.lab import children_cpu_s, processes_cpu_s
from kclient.api import Client
from kclient.kubeconfig import load
from kcore.env import Env
from kcore.meta.gvk import CRDS, PERSISTENTVOLUMECLAIMS, PODS, SERVICES
from kcore.meta.objects import is_pod_ready
from knode.node.linux import userns
from knode.node.machine import architecture
from kubeling.cluster.reports.waiting import START_TIMEOUT_S, seen
from tests.lab import localcluster, progress
from tests.lab.localcluster import kctl
from tests.support.registry.recipes import POSTGRES, postgres
from tests.support.registry.server import RegistryServer

DEFINITIONS = 100
LEVELS = 2
ROWS = 100_000
PSQL = f'{POSTGRES}/bin/psql'
PASSWORD = 'bench'
META = {'name': 'db', 'namespace': 'default', 'labels': {'app': 'db'}}


def run(settings: Settings) -> None:
    if not (os.path.exists(PSQL) and userns.best_user_id_mode()):
        print(f'bench saved: skipped: it needs user namespaces and {PSQL}', file=sys.stderr)
        return
    definitions, rows = (2, 1000) if settings.smoke else (DEFINITIONS, ROWS)
    small = ('--stores=1', '--nodes=1') if settings.smoke else ()
    figures = Figures()
    progress.plan(1, 30)
    settings.plan(1, 10)
    progress.step('preparing and saving a cluster')
    with _directory() as original:
        file = original.with_name('prepared.kubeling')
        with RegistryServer() as registry:
            layers, config = postgres()
            registry.content.image('db', '1', layers, config=config, architecture=architecture(), packing='zstd')
            localcluster.up(original, '--image-sources=registry', *small)
            _with_client(original, lambda client: _prepare(client, f'{registry.address}/db:1', definitions))
        _query(original, f'create table t as select n, md5(n::text) from generate_series(1, {rows}) n')
        figures.add(
            save_s=kctl('cluster', 'save', str(file), f'--data-dir={original}'), file_mb=file.stat().st_size / 1e6
        )
        localcluster.down(original)
        for _ in settings.runs_of('starting a copy'):
            _start(file, rows, figures)
    emit('saved', f'PostgreSQL with {rows} rows, {definitions} CRDs', figures)


def _start(file: Path, rows: int, figures: Figures) -> None:
    with _directory() as copy:
        began = now()
        cpu = children_cpu_s()
        up_s = localcluster.up(copy, f'--from={file}', quiet=True)
        assert _query(copy, 'select count(*) from t') == str(rows)
        query_s = now() - began
        cpu = children_cpu_s() - cpu
        figures.add(up_s=up_s, query_s=query_s, cpu_s=cpu + processes_cpu_s({one for _, one in processes(copy)}))


@contextlib.contextmanager
def _directory() -> Iterator[Path]:
    """Yield the path of a temporary data directory.

    `kctl` deletes it, because containers leave files of other users.
    """
    with tempfile.TemporaryDirectory(prefix='bench-') as parent:
        data = Path(parent) / 'cluster'
        try:
            yield data
        finally:
            if data.exists():
                kctl('cluster', 'delete', '--yes', f'--data-dir={data}')


async def _prepare(client: Client, image: str, definitions: int) -> None:
    for number in range(definitions):
        await client.create(CRDS, orjson.loads(definition(number, LEVELS)))
    claim = {'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}}
    container = {
        'name': 'db',
        'image': image,
        'env': [{'name': 'POSTGRES_PASSWORD', 'value': PASSWORD}],
        'volumeMounts': [{'name': 'data', 'mountPath': '/var/lib/postgresql/data'}],
        'readinessProbe': {'tcpSocket': {'port': 5432}, 'periodSeconds': 1},
    }
    volumes = [{'name': 'data', 'persistentVolumeClaim': {'claimName': 'db'}}]
    await client.create(PERSISTENTVOLUMECLAIMS, {'metadata': META, 'spec': claim})
    await client.create(SERVICES, {'metadata': META, 'spec': {'selector': META['labels'], 'ports': [{'port': 5432}]}})
    await client.create(PODS, {'metadata': META, 'spec': {'containers': [container], 'volumes': volumes}})
    async with asyncio.timeout(3 * START_TIMEOUT_S):
        await seen(client, PODS, 'default', lambda pods: any(map(is_pod_ready, pods)))


def _with_client[T](data: Path, work: Callable[[Client], Awaitable[T]]) -> T:
    async def connected() -> T:
        env = Env.real()
        async with Client(load(data / 'kubeconfig', env), env, user_agent='bench') as client:
            return await work(client)

    return asyncio.run(connected())


def _query(data: Path, sql: str) -> str:
    """The answer of the database, as soon as its Service leads to it and it has recovered."""
    address = _with_client(data, lambda client: client.get(SERVICES, 'db', 'default'))['spec']['clusterIP']
    argv = [PSQL, '-h', address, '-U', 'postgres', '-tAqc', sql]
    deadline = now() + START_TIMEOUT_S
    while True:
        done = subprocess.run(argv, env={'PGPASSWORD': PASSWORD}, capture_output=True, text=True, check=False)
        if done.returncode != 2 or now() > deadline:  # 2: no connection
            assert not done.returncode, done.stderr
            return done.stdout.strip()
