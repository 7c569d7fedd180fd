"""exec, attach, portforward: the client's upgraded connection joined to one at the node agent, byte for byte.

The agent speaks the streaming protocols, over WebSocket (`v5.channel.k8s.io` and older, SPDY inside) and over
SPDY/3.1; here only the request for the upgrade is passed on, and the agent's answer to it.
"""

from urllib.parse import quote, urlencode

from aiohttp import web
from yarl import URL

from kapi.errors import BadRequest, InternalError
from kapi.registry.kind import Kind
from kapi.registry.options import Query, query_flag
from kapi.server import tunnel
from kapi.server.context import Context
from kapi.server.handlers.log import node_url, pick_container
from kapi.server.websockets import offered

_ENDPOINTS = {'exec': 'exec', 'attach': 'attach', 'portforward': 'portForward'}
_STREAMS = {'stdin': 'input', 'stdout': 'output', 'stderr': 'error', 'tty': 'tty'}
_PASSED = frozenset(
    (
        'upgrade',
        'connection',
        'origin',
        'x-stream-protocol-version',
        'sec-websocket-key',
        'sec-websocket-version',
        'sec-websocket-extensions',
    )
)


async def stream(ctx: Context, kind: Kind) -> web.StreamResponse:
    """Relay an exec, attach or port-forward.

    Raises BadRequest without a request for an upgrade, and InternalError when the agent cannot be reached.
    """
    pod = (await ctx.server.registry.get(kind, ctx.info.namespace, ctx.info.name)).obj
    base = await node_url(ctx, pod)
    if base is None:
        raise BadRequest(f'pod {ctx.info.name} does not have a host assigned')
    if not tunnel.wanted(ctx.raw):
        raise BadRequest('Upgrade request required')
    path = f'/{_ENDPOINTS[ctx.info.subresource]}/{quote(ctx.info.namespace)}/{quote(ctx.info.name)}'
    if ctx.info.subresource != 'portforward':
        path += f'/{quote(pick_container(pod, ctx.info.query))}'
    params = urlencode(_kubelet_query(ctx.info.query))
    target = f'{path}?{params}' if params else path
    address = tunnel.address_of(URL(base), ctx.server.kubelets.tls)
    try:
        return await tunnel.through(ctx, address, target, _headers(ctx))
    except tunnel.Unreached as e:
        raise InternalError(f'error dialing backend: {e}') from e


def _kubelet_query(query: Query) -> list[tuple[str, str]]:
    """The client's options as a kubelet reads them. Source: streamParams in pkg/registry/core/pod/strategy.go."""
    found = [('command', word) for word in query.get('command', ())]
    found += [(name, '1') for option, name in _STREAMS.items() if query_flag(query, option)]
    return found + [('port', ports) for ports in query.get('ports', ())]


def _headers(ctx: Context) -> list[tuple[str, str]]:
    """The headers of the client's request that are passed on to the node agent. Credentials are left out."""
    found = [(name, value) for name, value in ctx.raw.headers.items() if name.lower() in _PASSED]
    protocols = offered(ctx.raw)
    return [*found, ('Sec-WebSocket-Protocol', ', '.join(protocols))] if protocols else found
