"""`pods/proxy`, `services/proxy`, `nodes/proxy`: an HTTP request passed on to what runs behind the object.

The name may say scheme and port: `https:web:8443`. Only a Service's port can be given by its name.
Credentials of the client stay here. After an upgrade to WebSocket or SPDY only bytes pass.
Redirects and links are rewritten by `kapi/server/links.py`.
In a namespace that enforces a Pod Security level, only pods are reached: through their node agents, or at the address
that upstream's kubelet has reported.
Elsewhere the agents reach private addresses, and those ports of pods that the machine does not serve.
Source: pkg/registry/core/{pod,service,node}/rest, apimachinery pkg/util/net SplitSchemeNamePort.
"""

import asyncio
import contextlib
import posixpath
import ssl
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Any, Literal
from urllib.parse import quote, unquote, unquote_to_bytes

import aiohttp
from aiohttp import web
from multidict import CIMultiDict
from yarl import URL

from kapi.backends import Endpoint, is_served, ready_in_endpoints, ready_in_slice, slices_of
from kapi.errors import BadRequest, InternalError, Unavailable
from kapi.registry.kind import Kind
from kapi.server import browsers, tunnel
from kapi.server.context import Context
from kapi.server.kubelet import checked_host, has_real_kubelet, url_of
from kapi.server.links import PAGE_BYTES_MAX, Links
from kapi.server.podnetwork import DirectNetwork, MachineNetwork, PodNetwork
from kapi.server.relay import end_to_end, forwarded, pass_back, while_connected
from kapi.server.websockets import offered
from kcore.contracts.simulation import is_simulated_address
from kcore.env.net import Network
from kcore.features import ungated
from kcore.ip import join_address
from kcore.meta.objects import Obj, spec_of, status_of
from kcore.network.http import VERBATIM_OPTIONS, failure_text
from kcore.network.served_request import send_continue
from kcore.network.trust import foreign_client

CORS_HEADERS = tuple(f'Access-Control-Allow-{word}' for word in ('Credentials', 'Headers', 'Methods', 'Origin'))
"""These are dropped from a response, because they would speak for the API server's origin."""


@dataclass(frozen=True, slots=True)
class Named:
    """The parts of a name in a proxy URL, such as `https:web:8443`, `web:http` or `web`."""

    name: str
    scheme: str = 'http'
    port: str = ''


@dataclass(frozen=True, slots=True)
class Target:
    url: str
    net: Network | None = None
    """The network through which the target is reached; None if this server dials the URL itself."""
    is_kubelet: bool = False
    pod_uid: str = ''


def split(text: str) -> Named:
    """Split a proxied name into scheme, name and port. Raises BadRequest."""
    parts = text.split(':')
    if len(parts) == 1 and parts[0]:
        return Named(parts[0])
    if len(parts) == 2 and parts[0]:
        return Named(parts[0], port=parts[1])
    if len(parts) == 3 and parts[0] in {'http', 'https', ''} and parts[1]:
        return Named(parts[1], parts[0] or 'http', parts[2])
    raise BadRequest(f'invalid proxy target "{text}": want [scheme:]name[:port]')


def _port_number(ctx: Context, port: str) -> int:
    """The port in the name of a pod or node. Raises BadRequest; upstream drops the connection if it is no number."""
    if not (port.isascii() and port.isdecimal() and len(port) <= 6 and 0 < int(port) < 65536):
        what = ctx.info.plural.removesuffix('s')
        raise BadRequest(f'invalid {what} request "{ctx.info.name}": the port of a {what} must be given as a number')
    return int(port)


def _reachable(address: str) -> str:
    if is_simulated_address(address):
        raise BadRequest(f'{address} belongs to a pod on a simulated node, which accepts no connections')
    return address


async def _get(ctx: Context, plural: str, namespace: str, name: str) -> Obj:
    kind = ctx.server.catalog.find('', 'v1', plural)
    assert kind is not None
    return (await ctx.server.registry.get(kind, namespace, name)).obj


async def _is_confined(ctx: Context) -> bool:
    namespace = await _get(ctx, 'namespaces', '', ctx.info.namespace)
    return ctx.server.pod_security.enforced_level(namespace) != 'privileged'


async def _network_of(ctx: Context, pod: Obj, scheme: str) -> Network:
    name = pod['metadata']['name']
    if not spec_of(pod).get('nodeName'):
        raise BadRequest(f'pod {name} does not have a host assigned')
    node = await _get(ctx, 'nodes', '', spec_of(pod)['nodeName'])
    if has_real_kubelet(node):
        return DirectNetwork.to_pod(ctx.server.env.net, pod)
    address = tunnel.address_of(URL(url_of(node)), ctx.server.kubelets.tls)
    return PodNetwork(ctx.server.env.net, address, f'{ctx.info.namespace}/{name}', scheme)


def _at(ctx: Context, scheme: str, address: str, port: int | str) -> Target:
    """The target for an address that is not known to be a pod's. Raises BadRequest, Unavailable."""
    url = f'{scheme}://{join_address(_reachable(address), port)}'
    pods = ctx.server.pods
    try:
        return Target(url, pods.network_of(address, scheme) if address in pods.private else None)
    except OSError as e:
        raise Unavailable(f'error trying to reach service: {e}') from e


def _is_direct(ctx: Context, address: str, port: int) -> bool:
    """Whether a pod's port can be dialled directly on this machine's network, without its node agent."""
    return is_served(port) and address not in ctx.server.pods.private


async def _pod(ctx: Context, kind: Kind, named: Named) -> Target:
    pod = (await ctx.server.registry.get(kind, ctx.info.namespace, named.name)).obj
    address = status_of(pod).get('podIP')
    if not address:
        raise BadRequest(f'pod {named.name} has no address yet')
    ports = [p for c in pod['spec'].get('containers') or () for p in c.get('ports') or ()]
    usual = 443 if named.scheme == 'https' else 80
    port = _port_number(ctx, named.port) if named.port else next((p['containerPort'] for p in ports), usual)
    url = f'{named.scheme}://{join_address(_reachable(address), port)}'
    if _is_direct(ctx, address, port) and not await _is_confined(ctx):
        return Target(url, pod_uid=pod['metadata']['uid'])
    return Target(url, await _network_of(ctx, pod, named.scheme), pod_uid=pod['metadata']['uid'])


async def _service(ctx: Context, kind: Kind, named: Named) -> Target:
    service = (await ctx.server.registry.get(kind, ctx.info.namespace, named.name)).obj
    ports = spec_of(service).get('ports') or []
    ports = [p for p in ports if named.port in {p.get('name') or '', str(p['port'])}]
    if not ports and named.port.isdecimal():
        raise Unavailable(f'no service port {named.port} found for service "{named.name}"')
    unserved = Unavailable(f'no endpoints available for service "{ctx.info.name}"')
    if not ports:  # as upstream, also without a port in the name if the only one is named
        raise unserved
    ready = await _ready_endpoints(ctx, service, ports[0])
    confined = await _is_confined(ctx)
    found = [one for one in ready if not is_simulated_address(one.host) and (not confined or one.pod)]
    if not found:
        raise unserved
    chosen = ctx.server.env.rng.choice(found)
    if not confined and (_is_direct(ctx, chosen.host, chosen.port) or not chosen.pod):
        return _at(ctx, named.scheme, chosen.host, chosen.port)
    url = f'{named.scheme}://{join_address(_reachable(chosen.host), chosen.port)}'
    pod = await _get(ctx, 'pods', ctx.info.namespace, chosen.pod)
    return Target(url, await _network_of(ctx, pod, named.scheme), pod_uid=pod['metadata']['uid'])


async def _ready_endpoints(ctx: Context, service: Obj, port: Obj) -> list[Endpoint]:
    """The endpoints behind a port of a Service, in its primary IP family. Raises NotFound."""
    name = service['metadata']['name']
    if not ctx.server.gates.is_enabled(ungated.SERVICE_PROXY_READS_SLICES):
        return list(ready_in_endpoints(await _get(ctx, 'endpoints', ctx.info.namespace, name), port))
    await ctx.server.cache.fresh()
    primary = (spec_of(service).get('ipFamilies') or ())[:1]
    slices = slices_of(ctx.server.cache, ctx.info.namespace, name)
    return [one for part in slices if part['addressType'] in primary for one in ready_in_slice(part, port)]


async def _node(ctx: Context, kind: Kind, named: Named) -> Target:
    node = (await ctx.server.registry.get(kind, '', named.name)).obj
    url = url_of(node)
    kubelet = URL(url)
    if named.port in ('', str(kubelet.port)):
        return Target(url, is_kubelet=True)
    port = _port_number(ctx, named.port)
    internal = (a['address'] for a in status_of(node).get('addresses') or () if a['type'] == 'InternalIP')
    return _at(ctx, named.scheme, checked_host(next(internal, kubelet.host or '')), port)


_TARGETS: Mapping[str, Callable[[Context, Kind, Named], Awaitable[Target]]] = {
    'pods': _pod,
    'services': _service,
    'nodes': _node,
}


async def proxy(ctx: Context, kind: Kind) -> web.StreamResponse:
    """Forward the request to the pod, Service or node. Raises BadRequest, NotFound, Unavailable."""
    raw = ctx.raw
    target = await _TARGETS[kind.resource.plural](ctx, kind, split(ctx.info.name))
    prefix, rest = _split_path(ctx)
    query = ''.join(raw.raw_path.partition('?')[1:])
    if not rest and raw.method in {'GET', 'HEAD'} and not tunnel.wanted(raw):
        return web.Response(status=301, headers={'Location': f'{prefix}/{query}'})  # for the page's relative links
    url = URL(f'{target.url}{rest or "/"}{query}', encoded=True)
    headers = forwarded(raw)
    headers['Host'] = raw.headers.get('Host') or url.raw_authority
    # As upstream, only a node agent's certificate is verified, not a workload's.
    check: dict[str, Any] = {} if target.is_kubelet else {'ssl': False}
    if tunnel.wanted(raw):
        return await _upgraded(ctx, url, headers, check.get('ssl', ctx.server.kubelets.tls), target.net)
    headers['X-Forwarded-Uri'] = prefix + (rest or '/')
    if raw.can_read_body and raw.content_length is not None:
        headers['Content-Length'] = str(raw.content_length)
    send_continue(raw)
    body = raw.content if raw.can_read_body else None
    server = ctx.server
    try:
        async with contextlib.AsyncExitStack() as stack:
            request: Callable[..., Any] = server.kubelets.request
            if not target.is_kubelet:
                net = target.net or (MachineNetwork(server.env.net) if url.scheme == 'https' else server.env.net)
                lent = server.workloads.session(net, target.url, target.pod_uid, ctx.user.name)
                request = (await stack.enter_async_context(lent)).request
            await stack.enter_async_context(while_connected(raw))
            answer = await stack.enter_async_context(
                request(raw.method, url, headers=headers, data=body, allow_redirects=False, **VERBATIM_OPTIONS, **check)
            )
            hosts = {url.raw_authority, url.host_port_subcomponent or '', headers['Host']}
            return await _rewritten(ctx, answer, Links(prefix, frozenset(hosts)))
    except aiohttp.ClientConnectionError as e:
        raise Unavailable(f'error trying to reach service: {failure_text(e)}') from e
    except aiohttp.ClientError as e:
        raise InternalError(f'the proxied server sent an invalid response: {e}') from e


def _split_path(ctx: Context) -> tuple[str, str]:
    """The path up to and including `/proxy`, and the rest as the target gets it. A name may be `proxy`, too.

    As upstream, the rest is decoded, cleaned and encoded anew. So `%2F` becomes a slash, and two slashes become one.
    """
    info = ctx.info
    scope = f'/namespaces/{info.namespace}' if info.namespace else ''
    prefix = quote(f'/api/{info.version}{scope}/{info.plural}/{info.name}/proxy', safe='/:')
    below = ctx.raw.rel_url.raw_path.split('/')[prefix.count('/') + 1 :]
    rest = '/'.join(('', *below))
    # They differ if the prefix has an encoded or a repeated slash, or if admission has changed the path.
    admitted = f'/{info.rest}'
    path = unquote_to_bytes(rest) if unquote(rest).rstrip('/') == admitted.rstrip('/') else admitted.encode()
    cleaned = posixpath.normpath(b'/' + path.lstrip(b'/')) if path else b''
    if path.endswith(b'/') and cleaned != b'/':
        cleaned += b'/'
    return prefix, quote(cleaned, safe='/$&+,:;=@')


async def _rewritten(ctx: Context, answer: aiohttp.ClientResponse, links: Links) -> web.StreamResponse:
    headers = end_to_end(answer.headers)
    for name in CORS_HEADERS:
        headers.popall(name, None)
    if headers.get('Location'):
        headers['Location'] = links.url(headers['Location'])
        return await pass_back(ctx, answer, headers)
    if answer.content_type != 'text/html' or 'Content-Range' in headers:
        return await pass_back(ctx, answer, headers)
    try:
        return await pass_back(ctx, answer, headers, begun=await answer.content.readexactly(PAGE_BYTES_MAX + 1))
    except asyncio.IncompleteReadError as shorter:
        body = shorter.partial
    page = await ctx.server.env.disk.offload(links.page, body, headers.get('Content-Encoding', '').lower())
    if not page:
        return await pass_back(ctx, answer, headers, begun=body)
    headers.popall('Content-Encoding', None)
    browsers.confine(ctx.raw, headers)
    return web.Response(status=answer.status, reason=answer.reason, headers=headers, body=page)


async def _upgraded(
    ctx: Context, url: URL, headers: CIMultiDict[str], tls: ssl.SSLContext | Literal[False], net: Network | None
) -> web.StreamResponse:
    """Relay a request for a protocol upgrade. `tls` is False for a server whose certificate is not verified."""
    raw = ctx.raw.headers
    sent = [(k, v) for k, v in headers.items() if k.lower() != 'sec-websocket-protocol']
    sent += [('Connection', 'Upgrade'), ('Upgrade', raw['Upgrade'])]
    protocols = offered(ctx.raw)
    if protocols:
        sent.append(('Sec-WebSocket-Protocol', ', '.join(protocols)))
    address = tunnel.address_of(url, tls or foreign_client(insecure=True))
    try:
        return await tunnel.through(ctx, address, url.raw_path_qs, sent, net)
    except tunnel.Unreached as e:
        raise Unavailable(f'error trying to reach service: {e}') from e
