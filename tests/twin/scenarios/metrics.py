"""A server of custom and external metrics, for autoscalers. A metric's name is its value; any other is missing."""

import contextlib
import ssl
from collections.abc import AsyncIterator, Sequence
from pathlib import Path

from aiohttp import web

from kclient.api import Client
from kcore.meta.gvk import PODS, SERVICES, Resource
from kcore.meta.objects import Obj, name_of
from kcore.meta.times import format_time
from kubeling.cluster.pki.credentials import Leaf
from tests.lab.upstream import Side
from tests.twin.clients import connect

APISERVICES = Resource('apiregistration.k8s.io', 'v1', 'apiservices', 'APIService', namespaced=False)
VERSIONS = {'custom.metrics.k8s.io': 'v1beta2', 'external.metrics.k8s.io': 'v1beta1'}


@contextlib.asynccontextmanager
async def serving(client: Client, certificate: Path, key: Path) -> AsyncIterator[None]:
    """Listen on loopback, as an aggregated API of the client's cluster."""

    async def handle(request: web.BaseRequest) -> web.Response:
        body = await _answer(client, request.path.split('/')[2:], request.query.get('labelSelector', ''))
        missing = {'kind': 'Status', 'apiVersion': 'v1', 'status': 'Failure', 'code': 404, 'reason': 'NotFound'}
        return web.json_response(body or {**missing, 'message': 'no such metric'}, status=200 if body else 404)

    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(certificate, key)
    server = web.Server(handle)
    runner = web.ServerRunner(server, shutdown_timeout=0.1)
    await runner.setup()
    try:
        await web.TCPSite(runner, '127.0.0.1', 0, ssl_context=tls).start()
        named = {'name': 'metrics', 'namespace': 'default'}
        await client.create(
            SERVICES, {'metadata': named, 'spec': {'type': 'ExternalName', 'externalName': '127.0.0.1'}}
        )
        for group, version in VERSIONS.items():
            spec = {
                'group': group,
                'version': version,
                'service': {**named, 'port': runner.addresses[0][1]},
                'insecureSkipTLSVerify': True,
                'groupPriorityMinimum': 100,
                'versionPriority': 100,
            }
            await client.create(APISERVICES, {'metadata': {'name': f'{version}.{group}'}, 'spec': spec})
        yield
    finally:
        for connection in server.connections:
            if connection.transport:  # an orderly end of TLS would outlast the event loop
                connection.transport.abort()
        await runner.cleanup()


@contextlib.asynccontextmanager
async def connected(sides: Sequence[Side]) -> AsyncIterator[list[Client]]:
    """Yield a client for each side, while each side has a server of metrics."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [connect(side.kubeconfig) for side in sides]
        for side, client in zip(sides, clients, strict=True):
            client.release.set(side.gates)
            await stack.enter_async_context(client)
            await stack.enter_async_context(serving(client, *side.authority.ensure(Leaf('metrics', 'metrics'))))
        yield clients


async def _answer(client: Client, path: list[str], selector: str) -> Obj | None:
    version = '/'.join(path[:2])
    now = format_time(client.env.clock.wall())
    match path:
        case [group, _] if group in VERSIONS:
            resources = [{'name': 'any', 'singularName': '', 'namespaced': True, 'kind': 'Metric', 'verbs': ['get']}]
            return {'kind': 'APIResourceList', 'apiVersion': 'v1', 'groupVersion': version, 'resources': resources}
        case [_, _, 'namespaces', _, value] if value[0].isdigit():
            items = [{'metricName': value, 'timestamp': now, 'value': value}]
            return {'kind': 'ExternalMetricValueList', 'apiVersion': version, 'items': items}
        case [_, _, 'namespaces', namespace, _, name, value] if value[0].isdigit():
            pods = (await client.list(PODS, namespace, label_selector=selector)).items if name == '*' else ()
            sample = {'metric': {'name': value}, 'timestamp': now, 'value': value}
            described = [{'describedObject': {'name': each}, **sample} for each in [*map(name_of, pods)] or [name]]
            return {'kind': 'MetricValueList', 'apiVersion': version, 'items': described}
    return None
