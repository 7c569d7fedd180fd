"""Lists of a large cluster: whole, in pages and by selector; and the memory of its objects."""

import re

import orjson

from bench.api.harness import PODS, Cases, create_all, pod
from bench.common import now, percentile
from bench.figures import Figures
from tests.lab.apiserver import Connection, Server, connected, request
from tests.lab.usage import rss_mb

NODES = '/api/v1/nodes'
LISTS = {
    'pods': PODS,
    'pods-paged': f'{PODS}?limit=500',
    'pods-by-label': f'{PODS}?labelSelector=app%3Dapp-7',
    'pods-by-node': '/api/v1/pods?fieldSelector=spec.nodeName%3Dnode-7',
    'nodes': NODES,
    'nodes-paged': f'{NODES}?limit=500',
    'nodes-by-name': f'{NODES}?fieldSelector=metadata.name%3Dnode-7',
}
REPEATS = 5


def placed_pod(number: int, node: str) -> bytes:
    obj = orjson.loads(pod(f'{node}-{number}'))
    obj['metadata']['labels']['app'] = f'app-{number % 100}'
    obj['spec']['nodeName'] = node
    return orjson.dumps(obj)


def _node(name: str) -> bytes:
    capacity = {'cpu': '32', 'memory': '256Gi', 'pods': '110'}
    status = {'capacity': capacity, 'allocatable': capacity, 'conditions': [{'type': 'Ready', 'status': 'True'}]}
    return orjson.dumps({'metadata': {'name': name, 'labels': {'kubernetes.io/hostname': name}}, 'status': status})


async def lists(server: Server, pods: int, nodes: int) -> Cases:
    before = rss_mb(server.pid)
    await create_all(server, NODES, (_node(f'node-{i}') for i in range(nodes)))
    await create_all(server, PODS, (placed_pod(i, f'node-{i % nodes}') for i in range(pods)))
    async with connected(server, 1) as (connection,):
        for name, path in LISTS.items():
            first = await _all_pages(connection, path)
            cpu = server.cpu_s()
            took = sorted([await _all_pages(connection, path) for _ in range(REPEATS)])
            figures = Figures()
            figures.add(
                first_ms=first * 1000,
                p50_ms=percentile(took, 0.5) * 1000,
                cpu_ms=(server.cpu_s() - cpu) / REPEATS * 1000,
            )
            yield f'list-{name}', figures
    figures = Figures()
    figures.add(rss_mb=rss_mb(server.pid), per_object_kb=(rss_mb(server.pid) - before) * 1024 / (pods + nodes))
    yield 'cache-memory', figures


async def _all_pages(connection: Connection, path: str) -> float:
    """The seconds that it takes to list all pages."""
    began = now()
    page = path
    while True:
        status, body = await connection.call(request('GET', page))
        assert status == 200, body
        token = re.search(rb'"continue":"([^"]+)"', body[:1024])
        if token is None:
            return now() - began
        page = f'{path}&continue={token[1].decode()}'
