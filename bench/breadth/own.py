"""Features that no peer has, each at two sizes. A ratio of at most 1 means that the cost grows at most linearly."""

import asyncio
import contextlib
import itertools
import json
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import psutil

from bench.breadth.rows import Row, command, cpu_of
from bench.common import Settings
from bench.control_plane.planes import wait_for
from bench.control_plane.wires import WrongAnswer
from bench.growth.api_client import TABLE
from bench.ratios import FACTOR, SMALLER
from kcore.env import Env
from kcore.meta.objects import Obj
from kubeling.testing import Cluster
from tests.lab import localcluster
from tests.lab.rawclient import JSON, Client, Request

APPS = '/apis/apps/v1/namespaces/default/deployments'
INGRESSES = '/apis/networking.k8s.io/v1/namespaces/default/ingresses'
MERGE = {'Content-Type': 'application/merge-patch+json'}
DASHBOARD = {
    'the table of {} pods': ('/api/v1/pods?limit=200', TABLE, 'web-'),
    'the topology of {} pods': ('/api/v1/pods?limit=200', JSON, 'web-'),
    'the timeline of {} pods': ('/kubeling/timeline?since=1h&limit=5000', JSON, 'web'),
    'why, {} pods': (f'/kubeling/why{APPS}/web', JSON, 'web'),
    'history, {} changes': (f'/kubeling/history{APPS}/web?limit=100&status=false', JSON, 'turn'),
}
"""The requests of the dashboard's pages that grow with the cluster: a path, a media type, and a part of the answer."""
READS = 10


def _ingress(number: int, turn: int) -> Obj:
    backend = {'service': {'name': 'web', 'port': {'number': 80}}}
    paths = [{'path': f'/{turn}/{n}', 'pathType': 'Prefix', 'backend': backend} for n in range(5)]
    rule = {'host': f'app-{number}.example.com', 'http': {'paths': paths}}
    return {'metadata': {'name': f'app-{number}'}, 'spec': {'rules': [rule]}}


class Stocked:
    """A cluster with `count` pods that wait, and an object with as many changes. Its methods return CPU time."""

    def __init__(self, data: Path, count: int) -> None:
        self._data = data
        self._count = count
        self._backup = data.with_name('backup')
        self._turns = itertools.count(1)
        self._pids = [process.pid for process in localcluster.components(data, Env.real()).values()]
        deployment = localcluster.workload('web', replicas=count)
        deployment['spec']['template']['spec']['nodeSelector'] = {'disk': 'none'}
        with self._client() as client:
            client.send(Request('POST', APPS, deployment))
            for n in range(count):
                change = {'metadata': {'labels': {'turn': str(n)}}}
                client.send(Request('PATCH', f'{APPS}/web', change, {}, MERGE))
            wait_for(
                'the pods', lambda: client.send(Request('GET', f'{APPS}/web')).body['status'].get('replicas') == count
            )
        self.back_up()

    def _client(self) -> contextlib.closing[Client]:
        return contextlib.closing(Client(self._data / 'kubeconfig'))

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
        build = next(self._turns)
        context = self._data.with_name(f'context-{build}')
        context.mkdir()
        (context / 'Dockerfile').write_text('FROM scratch\nCOPY . /app\n')
        for n in range(self._count):
            (context / f'{n}.py').write_text(f'value = {build}, {n}\n' * 400)
        return self.kctl('image', 'build', '-q', '-t', f'app:{build}', context)

    def read(self, path: str, media: str, mark: str) -> float:
        """The servers' CPU time for getting a path."""

        def work() -> None:
            for _ in range(READS):
                if mark.encode() not in (body := client.read(path, media)):
                    raise WrongAnswer(f'GET {path} lacks {mark!r}: {body[:300]!r}')

        with self._client() as client:
            return cpu_of(work, self._pids)

    def add_ingresses(self) -> None:
        with self._client() as client:
            service = {'metadata': {'name': 'web'}, 'spec': {'ports': [{'port': 80}]}}
            client.send(Request('POST', '/api/v1/namespaces/default/services', service))
            for n in range(self._count):
                client.send(Request('POST', INGRESSES, _ingress(n, 0)))
            last = Request('GET', f'{INGRESSES}/app-{self._count - 1}')
            wait_for('the ingress', lambda: client.send(last).body['status']['loadBalancer'])
        self.kctl('caught-up')

    def change_an_ingress(self) -> float:
        """The proxies' CPU time for following a change."""

        def work() -> None:
            self.kctl('patch', 'ingress/app-0', '--type=merge', '-p', json.dumps(_ingress(0, next(self._turns))))
            self.kctl('caught-up')

        children = (child for pid in self._pids for child in psutil.Process(pid).children())
        return cpu_of(work, [child.pid for child in children if 'kingress' in child.cmdline()])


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
        for page, (path, media, mark) in DASHBOARD.items():
            yield row(f'dashboard, {page.format(large)}', partial(Stocked.read, path=path, media=media, mark=mark))
        for cluster in (larger, smaller):
            cluster.add_ingresses()
        yield row(f'change one of {large} Ingresses', Stocked.change_an_ingress)
