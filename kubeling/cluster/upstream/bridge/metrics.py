"""`metrics.k8s.io` as an aggregated API, for `kubectl top` and autoscalers. It has the figures of our API server.

Only the API server can connect, and it passes a request on only after it has authorized the user.
"""

from dataclasses import dataclass

from aiohttp import web

from kapi.kinds.metrics import nodemetrics, podmetrics
from kapi.registry.table import build_table
from kapi.usage.figures import NodeUsageCache
from kapi.usage.objects import node_metrics, pod_metrics
from kclient.api import Client
from kclient.errors import ApiError, ClientError, failure
from kclient.informer import Informer
from kcore.meta.gvk import NODES, PODS
from kcore.meta.objects import Obj, name_of, spec_of

KINDS = {kind.resource.plural: kind for kind in (nodemetrics.KIND, podmetrics.KIND)}
VERSION = nodemetrics.KIND.resource.api_version


@dataclass(frozen=True, slots=True)
class MetricsApi:
    client: Client
    nodes: Informer
    figures: NodeUsageCache

    def application(self) -> web.Application:
        app = web.Application()
        app.router.add_get(f'/apis/{VERSION}', _discovery)
        pods = 'namespaces/{namespace}/{plural:pods}'
        for path in ('{plural:nodes|pods}', '{plural:nodes}/{name}', pods, pods + '/{name}'):
            app.router.add_get(f'/apis/{VERSION}/{path}', self._read)
        return app

    async def _read(self, request: web.Request) -> web.Response:
        """Answer a get or a list."""
        kind = KINDS[request.match_info['plural']]
        name = request.match_info.get('name')
        if request.query.get('watch') in {'true', '1'}:
            return _refusal(failure(405, 'MethodNotAllowed', f'watch is not supported on {kind.resource.qualified}'))
        try:
            found = await self._measure(await self._selected(request), are_pods=kind.resource.namespaced)
        except ApiError as e:
            return _refusal(e.status)
        except ClientError as e:
            return _refusal(failure(503, 'ServiceUnavailable', str(e)))
        if name and not found:
            return _refusal(failure(404, 'NotFound', f'{kind.resource.qualified} "{name}" not found'))
        if 'as=Table' in request.headers.get('Accept', ''):
            now = self.client.env.clock.wall()
            return web.json_response(build_table(kind, found, now, include='Metadata', meta={}, version='v1'))
        listed = {'apiVersion': VERSION, 'kind': f'{kind.resource.kind}List', 'metadata': {}, 'items': found}
        return web.json_response(found[0] if name else listed)

    async def _selected(self, request: web.Request) -> list[Obj]:
        """The nodes or pods that a request asks about."""
        where = request.match_info
        resource = PODS if where['plural'] == PODS.plural else NODES
        if 'name' in where:
            return [await self.client.get(resource, where['name'], where.get('namespace'))]
        labels = request.query.get('labelSelector', '')
        fields = request.query.get('fieldSelector', '')
        page = await self.client.list(resource, where.get('namespace'), label_selector=labels, field_selector=fields)
        return page.items

    async def _measure(self, objects: list[Obj], *, are_pods: bool) -> list[Obj]:
        now = self.client.env.clock.wall()
        if are_pods:
            names = {spec_of(pod).get('nodeName') for pod in objects}
            nodes = [node for node in self.nodes.store.list() if name_of(node) in names]
            return pod_metrics(objects, await self.figures.of(nodes), now)
        summaries = await self.figures.of(objects)
        return [*filter(None, (node_metrics(node, summaries.get(name_of(node)), now) for node in objects))]


async def _discovery(request: web.Request) -> web.Response:
    resources = [
        {'name': plural, 'kind': kind.resource.kind, 'namespaced': kind.resource.namespaced, 'verbs': kind.verbs}
        for plural, kind in KINDS.items()
    ]
    return web.json_response(
        {'apiVersion': 'v1', 'kind': 'APIResourceList', 'groupVersion': VERSION, 'resources': resources}
    )


def _refusal(status: Obj) -> web.Response:
    return web.json_response(status, status=status['code'])
