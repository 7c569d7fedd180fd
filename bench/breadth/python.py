"""Python's clients.

The package `kubernetes` calls both control planes, and their CPU time counts. Then `kubeling.client` and
`kubernetes_asyncio` make the same calls to our control plane, and the client's CPU time counts.
"""

import asyncio
import contextlib
import itertools
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

import kubernetes
import kubernetes_asyncio

from bench.breadth.rows import Row, cpu_of, sizes
from bench.breadth.sites import Pair, Site, control_planes
from bench.common import Settings
from bench.control_plane.wires import WrongAnswer
from kcore.meta.objects import Obj
from kubeling.client import CONFIGMAPS, PODS, Client, Env, load_kubeconfig

ANY_VERSION = '0'
"""Where watches begin. For the newest version, Kubernetes needs a feature that old releases of etcd lack."""
_TURNS = itertools.count()


def _config_map(namespace: str, keys: int) -> Obj:
    data = {f'key-{n}': f'value-{n}' * 10 for n in range(keys)}
    return {'metadata': {'name': 'settings', 'namespace': namespace}, 'data': data}


def _change() -> Obj:
    return {'metadata': {'labels': {'turn': str(next(_TURNS))}}}


def _require(found: int, pods: int) -> None:
    if found != pods:
        raise WrongAnswer(f'a client got {found} pods, not {pods}')


class Calls:
    """Typical calls in a namespace with `pods` pods. A ConfigMap has as many keys."""

    def __init__(self, api: Any, namespace: str, pods: int) -> None:
        self.api = api
        self.namespace = namespace
        self.pods = pods


class Official(Calls):
    def write(self) -> None:
        self.api.create_namespaced_config_map(self.namespace, _config_map(self.namespace, self.pods))
        found = self.api.read_namespaced_config_map('settings', self.namespace)
        found.data['key-0'] = 'changed'
        self.api.replace_namespaced_config_map('settings', self.namespace, found)
        self.api.delete_namespaced_config_map('settings', self.namespace)

    def patch(self) -> None:
        self.api.patch_namespaced_pod('shop-0', self.namespace, _change())

    def list(self) -> None:
        _require(len(self.api.list_namespaced_pod(self.namespace).items), self.pods)

    def watch(self) -> None:
        with contextlib.closing(
            kubernetes.watch.Watch().stream(self.api.list_namespaced_pod, self.namespace, resource_version=ANY_VERSION)
        ) as events:
            _require(len(list(itertools.islice(events, self.pods))), self.pods)


class Asyncio(Calls):
    async def write(self) -> None:
        await self.api.create_namespaced_config_map(self.namespace, _config_map(self.namespace, self.pods))
        found = await self.api.read_namespaced_config_map('settings', self.namespace)
        found.data['key-0'] = 'changed'
        await self.api.replace_namespaced_config_map('settings', self.namespace, found)
        await self.api.delete_namespaced_config_map('settings', self.namespace)

    async def patch(self) -> None:
        await self.api.patch_namespaced_pod('shop-0', self.namespace, _change())

    async def list(self) -> None:
        _require(len((await self.api.list_namespaced_pod(self.namespace)).items), self.pods)

    async def watch(self) -> None:
        async with kubernetes_asyncio.watch.Watch().stream(
            self.api.list_namespaced_pod, self.namespace, resource_version=ANY_VERSION
        ) as events:
            for _ in range(self.pods):
                await anext(events)


class Ours(Calls):
    async def write(self) -> None:
        await self.api.create(CONFIGMAPS, _config_map(self.namespace, self.pods))
        found = await self.api.get(CONFIGMAPS, 'settings', self.namespace)
        found['data']['key-0'] = 'changed'
        await self.api.update(CONFIGMAPS, found)
        await self.api.delete(CONFIGMAPS, 'settings', self.namespace)

    async def patch(self) -> None:
        await self.api.patch(PODS, 'shop-0', _change(), self.namespace, kind='strategic')

    async def list(self) -> None:
        _require(len((await self.api.list(PODS, self.namespace)).items), self.pods)

    async def watch(self) -> None:
        async with contextlib.aclosing(self.api.watch(PODS, self.namespace, resource_version=ANY_VERSION)) as events:
            for _ in range(self.pods):
                await anext(events)


class Work(NamedTuple):
    name: str
    call: str
    """The method of each kind of `Calls`."""
    pods: int
    times: int

    @property
    def namespace(self) -> str:
        return f'stock-{self.pods}'


def _official(work: Work, site: Site) -> Callable[[], None]:
    def run() -> None:
        with kubernetes.config.new_client_from_config(str(site.plane.kubeconfig)) as client:
            calls = Official(kubernetes.client.CoreV1Api(client), work.namespace, work.pods)
            for _ in range(work.times):
                getattr(calls, work.call)()
        site.note_writes()

    return run


async def _repeat(work: Work, calls: Calls) -> None:
    for _ in range(work.times):
        await getattr(calls, work.call)()


async def _ours(work: Work, site: Site) -> None:
    env = Env.real()
    async with Client(load_kubeconfig(site.plane.kubeconfig, env), env, user_agent='bench') as client:
        await _repeat(work, Ours(client, work.namespace, work.pods))


async def _theirs(work: Work, site: Site) -> None:
    async with await kubernetes_asyncio.config.new_client_from_config(str(site.plane.kubeconfig)) as client:
        await _repeat(work, Asyncio(kubernetes_asyncio.client.CoreV1Api(client), work.namespace, work.pods))


def _rows(pair: Pair, work: Work) -> Iterator[Row]:
    def client_cpu(run: Callable[[Work, Site], Awaitable[None]]) -> float:
        return cpu_of(lambda: asyncio.run(run(work, pair.ours)), client=True)

    yield pair.row(f'kubernetes, {work.name}', partial(_official, work))
    peer = f'kubernetes_asyncio {kubernetes_asyncio.__version__}'
    yield Row(f'kubeling.client, {work.name}', partial(client_cpu, _ours), partial(client_cpu, _theirs), peer)


def rows(settings: Settings) -> Iterator[Row]:
    with control_planes(settings) as pair:
        for pods, times in sizes(settings, (10, 10), (300, 1)):
            works = [
                Work(f'create, get, replace and delete a ConfigMap of {pods} keys', 'write', pods, 10),
                Work(f'list {pods} pods', 'list', pods, times),
                Work(f'watch {pods} pods', 'watch', pods, times),
            ]
            for site in pair:
                site.stock(works[0].namespace, pods)
            for work in works:
                yield from _rows(pair, work)
        yield from _rows(pair, Work('patch a pod', 'patch', 10, 30))
