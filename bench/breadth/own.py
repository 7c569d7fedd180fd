"""Features that no peer has, each at two sizes. A ratio of at most 1 means that the cost grows at most linearly."""

import asyncio
import contextlib
import itertools
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

from bench.breadth.rows import Row, command, cpu_of
from bench.common import Settings
from bench.control_plane.planes import wait_for
from bench.ratios import SMALLER
from kcore.env import Env
from kubeling.testing import Cluster
from scripts.lab import localcluster
from scripts.lab.rawclient import Client, Request

FACTOR = 10
APPS = '/apis/apps/v1/namespaces/default/deployments'


class Stocked:
    """A cluster with `count` pods that wait, and an object with as many changes. Its methods return CPU time."""

    def __init__(self, data: Path, count: int) -> None:
        self._data = data
        self._count = count
        self._backup = data.with_name('backup')
        self._builds = itertools.count()
        self._pids = [process.pid for process in localcluster.components(data, Env.real()).values()]
        deployment = localcluster.workload('web', replicas=count)
        deployment['spec']['template']['spec']['nodeSelector'] = {'disk': 'none'}
        with contextlib.closing(Client(data / 'kubeconfig')) as client:
            client.send(Request('POST', APPS, deployment))
            for n in range(count):
                change = {'metadata': {'labels': {'turn': str(n)}}}
                client.send(
                    Request('PATCH', f'{APPS}/web', change, {}, {'Content-Type': 'application/merge-patch+json'})
                )
            wait_for(
                'the pods', lambda: client.send(Request('GET', f'{APPS}/web')).body['status'].get('replicas') == count
            )
        self.back_up()

    def kctl(self, *words: str | Path) -> float:
        settings = {
            **localcluster.OFFLINE,
            'KUBECONFIG': str(self._data / 'kubeconfig'),
            'KUBELING_BUILD_CACHE': str(self._data.with_name('build-cache')),
            'KUBELING_BACKUP_PASSPHRASE': 'of the benchmark',
            'PYTHONDONTWRITEBYTECODE': '',
        }
        argv = ('env', *(f'{name}={value}' for name, value in settings.items()), *localcluster.KCTL, *words)
        return cpu_of(partial(command, *argv), self._pids, client=True)

    def back_up(self) -> float:
        self._backup.unlink(missing_ok=True)
        return self.kctl('backup', self._backup, f'--data-dir={self._data}')

    def check_backup(self) -> float:
        return self.kctl('restore', '--check', self._backup)

    def build(self) -> float:
        build = next(self._builds)
        context = self._data.with_name(f'context-{build}')
        context.mkdir()
        (context / 'Dockerfile').write_text('FROM scratch\nCOPY . /app\n')
        for n in range(self._count):
            (context / f'{n}.py').write_text(f'value = {build}, {n}\n' * 400)
        return self.kctl('image', 'build', '-q', '-t', f'app:{build}', context)


def _in_a_test(pods: int) -> float:
    async def test() -> None:
        async with Cluster() as cluster:
            await cluster.apply(
                localcluster.workload('web', replicas=pods) | {'apiVersion': 'apps/v1', 'kind': 'Deployment'}
            )
            await cluster.eventually('deployment/web', 'Available')

    return cpu_of(lambda: asyncio.run(test()), client=True)


def rows(settings: Settings) -> Iterator[Row]:
    large = FACTOR if settings.smoke else 200
    small = large // FACTOR
    _in_a_test(1)  # the first imports the cluster
    yield Row('Cluster() with 50 pods', partial(_in_a_test, 50), lambda: FACTOR * _in_a_test(5), SMALLER, 1)
    flags = ('--stores=1', '--nodes=1')
    with localcluster.cluster(*flags) as first, localcluster.cluster(*flags) as second:
        larger = Stocked(first, large)
        smaller = Stocked(second, small)

        def row(name: str, work: Callable[[Stocked], float]) -> Row:
            return Row(name, partial(work, larger), lambda: FACTOR * work(smaller), SMALLER, 1)

        yield row(f'why, {large} pods', lambda cluster: cluster.kctl('why', 'deploy/web'))
        yield row(f'history, {large} changes', lambda cluster: cluster.kctl('history', 'deploy/web', '--limit=0'))
        yield row(f'back up {large} pods', Stocked.back_up)
        yield row(f'check a backup of {large} pods', Stocked.check_backup)
        yield row(f'build an image of {large} files', Stocked.build)
