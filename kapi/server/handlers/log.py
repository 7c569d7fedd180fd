"""`pods/log`: the node agent's log stream, passed through."""

import aiohttp
from aiohttp import web

from kapi.errors import BadRequest, InternalError, InvalidObject, NotFound, TooManyRequests, Unavailable
from kapi.registry.broken import forbidden, invalid
from kapi.registry.kind import Kind
from kapi.registry.options import Query, query_flag, query_number, text
from kapi.server import websockets
from kapi.server.context import Context, Reply
from kapi.server.kubelet import url_of
from kapi.server.relay import pour, while_connected
from kapi.server.respond import choose_form
from kapi.server.websockets import Chunks, Messages, Sink
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.network import http
from kcore.network.streamed import Streamed

PASSED = ('follow', 'tailLines', 'previous', 'timestamps', 'sinceSeconds', 'sinceTime', 'limitBytes')
ERROR_TEXT_BYTES_MAX = 64 * 1024


def pick_container(pod: Obj, query: Query) -> str:
    """The requested container, or the pod's only one. Raises BadRequest, which lists the pod's containers."""
    spec = spec_of(pod)
    groups = [[c['name'] for c in spec.get(k) or ()] for k in ('containers', 'initContainers', 'ephemeralContainers')]
    name = text(query, 'container')
    pod_name = pod['metadata']['name']
    if not name:
        default = (pod['metadata'].get('annotations') or {}).get('kubectl.kubernetes.io/default-container')
        if len(groups[0]) == 1 and not groups[1] and not groups[2]:
            return str(groups[0][0])
        if len(groups[0]) == 1 or default in groups[0]:
            return str(default if default in groups[0] else groups[0][0])
        text_ = f'a container name must be specified for pod {pod_name}, choose one of: [{" ".join(groups[0])}]'
        if groups[1]:
            text_ += f' or one of the init containers: [{" ".join(groups[1])}]'
        raise BadRequest(text_)
    if not any(name in g for g in groups):
        raise BadRequest(f'container {name} is not valid for pod {pod_name}')
    return name


def check_ready(pod: Obj, container: str, *, previous: bool) -> None:
    """Raise BadRequest, as a kubelet would, if the container has not run yet or has no `previous` run."""
    status = status_of(pod)
    lists = ('containerStatuses', 'initContainerStatuses', 'ephemeralContainerStatuses')
    found = next((c for k in lists for c in status.get(k) or () if c['name'] == container), None)
    name = pod['metadata']['name']
    state = (found or {}).get('state') or {}
    last = (found or {}).get('lastState') or {}
    if previous:
        if 'terminated' not in last:
            raise BadRequest(f'previous terminated container "{container}" in pod "{name}" not found')
        return
    if 'running' in state or 'terminated' in state or 'terminated' in last:
        return
    reason = (state.get('waiting') or {}).get('reason')
    if reason:
        raise BadRequest(f'container "{container}" in pod "{name}" is waiting to start: {reason}')


def _check_options(name: str, query: Query) -> None:
    """Validate the log options. Raises InvalidObject, BadRequest."""
    broken = [
        invalid(key, value, 'must be greater than 0' if least else 'must be greater than or equal to 0')
        for key, least in (('tailLines', 0), ('limitBytes', 1), ('sinceSeconds', 1))
        if (value := query_number(query, key)) is not None and value < least
    ]
    if text(query, 'sinceSeconds') and text(query, 'sinceTime'):
        broken.append(forbidden('[]', 'at most one of `sinceTime` or `sinceSeconds` may be specified'))
    if broken:
        raise InvalidObject('PodLogOptions', '', name, broken)


async def node_url(ctx: Context, pod: Obj) -> str | None:
    """Where the agent of the pod's node listens; None while the pod has no node. Raises NotFound, InternalError."""
    name = spec_of(pod).get('nodeName')
    if not name:
        return None
    nodes = ctx.server.catalog.find('', 'v1', 'nodes')
    assert nodes is not None
    return url_of((await ctx.server.registry.get(nodes, '', name, any_version=True)).obj)


async def log(ctx: Context, kind: Kind) -> Reply | web.StreamResponse:
    """Stream a container's log. Raises NotFound, BadRequest; InternalError when the node cannot be reached."""
    if 'as=Table' in ctx.raw.headers.get('Accept', ''):
        choose_form(ctx)  # raises NotAcceptable unless the client takes another form too
    query = ctx.info.query
    _check_options(ctx.info.name, query)
    pod = (await ctx.server.registry.get(kind, ctx.info.namespace, ctx.info.name)).obj
    container = pick_container(pod, query)
    base = await node_url(ctx, pod)
    if base is None:
        return Reply(b'', 204, content_type='text/plain')
    check_ready(pod, container, previous=query_flag(query, 'previous'))
    url = f'{base}/containerLogs/{ctx.info.namespace}/{ctx.info.name}/{container}'
    params = {k: text(query, k) for k in PASSED if k in query}
    try:
        async with while_connected(ctx.raw), ctx.server.kubelets.request('GET', url, params=params) as upstream:
            if upstream.status >= 400:
                await _refuse(upstream)
            response = _opened(ctx)
            await pour(ctx, upstream, response)
            return response.socket if isinstance(response, Messages) else response
    except aiohttp.ClientConnectorError as e:
        raise InternalError(f'Get "{url}": dial tcp: {e.os_error.strerror or e}') from e
    except aiohttp.ClientConnectionError as e:
        raise Unavailable(f'the node agent closed the log stream: {e}') from e


async def _refuse(upstream: aiohttp.ClientResponse) -> None:
    message = (await http.read_prefix(upstream, ERROR_TEXT_BYTES_MAX)).decode(errors='replace').strip()
    if upstream.status == 404:
        raise NotFound(message, details={})
    if upstream.status == 400:
        raise BadRequest(message)
    if upstream.status == 429:
        raise TooManyRequests(message)
    raise InternalError(message)


def _opened(ctx: Context) -> Sink:
    if websockets.wanted(ctx.raw):
        return Chunks(ctx.raw)
    response = Streamed(headers={'Content-Type': 'text/plain', 'Audit-Id': ctx.audit_id})
    response.enable_chunked_encoding()
    return response
