"""How to reach a server that an object names: by URL, by Service, trusting a CA bundle.

A Service is resolved to a ready address of its EndpointSlices (or Endpoints), because the API server is no pod and
needs no virtual address; the certificate is checked against the Service's name. Private addresses, and a pod's port
that the machine does not serve, are reached through a node agent. Only a URL can be reached through a
proxy.
"""

import base64
import posixpath
import random
import socket
import ssl
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from multidict import CIMultiDict
from yarl import URL

from kapi.storage.cache import Cache
from kapi.storage.delayed import DelayedCopy
from kcore.caches import FILE_BYTES_MAX, sized_cache
from kcore.contracts.private import PrivateRanges
from kcore.contracts.simulation import is_simulated_address
from kcore.env import Env
from kcore.env.net import Network
from kcore.ip import join_address
from kcore.meta.objects import Obj, spec_of
from kcore.network.calls import Client, NoReply, Reply
from kcore.network.proxy_choice import ProxyChoice
from kcore.network.trust import foreign_client

TLS_CONTEXTS_MAX = 256
"""The most cached TLS contexts, one per CA bundle. The least recently used is evicted first."""
_X509_V_FLAG_NO_CHECK_TIME = 0x200000
_SERVICES = '/registry/services/'
_ENDPOINTS = '/registry/endpoints/'
_SLICES = '/registry/discovery.k8s.io/endpointslices/'
SERVICE_LOOKUP_PREFIXES = (_SERVICES, _ENDPOINTS, _SLICES)
"""The resources from which a Service is resolved."""


class EndpointUnknown(Exception):
    """The Service is missing, has no such port, or no ready address."""


class ServiceMissing(EndpointUnknown):
    """The Service does not exist."""


class ServicePortMissing(EndpointUnknown):
    """The Service has no such port."""


class Endpoint(NamedTuple):
    host: str
    port: int
    pod: str = ''
    """The name of the endpoint's pod, in the namespace of the Service; empty if the endpoint is not a pod."""


Detour = Callable[[str, Endpoint], tuple[str, int] | None]
"""A function of a test cluster. For a namespace and an endpoint, it may give the address that serves in its place."""


def pod_name(endpoint: Obj) -> str:
    """The name of the pod behind an endpoint of an EndpointSlice, or behind an address of Endpoints."""
    reference = endpoint.get('targetRef') or {}
    return reference.get('name', '') if reference.get('kind') == 'Pod' else ''


def is_served(port: int) -> bool:
    """Whether the agents of this machine may listen at a pod's port on its behalf. They have this process's user."""
    return port >= 1024 or _may_bind(port)


@lru_cache(1024)
def _may_bind(port: int) -> bool:
    with socket.socket() as sock:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            sock.bind(('127.0.0.1', port))
        except OSError as e:
            return not isinstance(e, PermissionError)
    return True


@dataclass(frozen=True, slots=True)
class Backend:
    """The address of a server, and how its certificate is verified."""

    url: str = ''
    """The backend's scheme, host and port; empty when a Service is named."""
    namespace: str = ''
    service: str = ''
    port: int = 443
    path: str = '/'
    ca_bundle: str = ''
    """The trusted CAs, as base64 of PEM."""
    insecure: bool = False
    """Do not check the certificate."""
    anonymous: bool = False
    """Do not show the front proxy's certificate, which is for aggregated servers."""

    @property
    def host(self) -> str:
        """The name that the certificate must have."""
        return f'{self.service}.{self.namespace}.svc'

    @property
    def shown(self) -> str:
        """The URL for error messages."""
        return (self.url or f'https://{join_address(self.host, self.port)}') + self.path

    @staticmethod
    def of_webhook(config: Mapping[str, Any], timeout_s: int) -> Backend:
        """The backend that a webhook's clientConfig describes. The URL's query gives the webhook its timeout."""
        bundle = config.get('caBundle') or ''
        timeout = f'timeout={timeout_s}s'
        if config.get('url'):
            parts = urlsplit(config['url'])
            path = f'{_cleaned(parts.path)}?{parts.query}{"&" if parts.query else ""}{timeout}'
            return Backend(url=f'{parts.scheme}://{parts.netloc}', path=path, ca_bundle=bundle, anonymous=True)
        service = config.get('service') or {}
        return Backend(
            namespace=service.get('namespace') or '',
            service=service.get('name') or '',
            port=service.get('port') or 443,
            path=f'{_cleaned(service.get("path") or "")}?{timeout}',
            ca_bundle=bundle,
            anonymous=True,
        )


def _cleaned(path: str) -> str:
    """A path as client-go sends it, after Go's `path.Join`. envtest's URLs for webhooks have two slashes."""
    return posixpath.normpath(f'/{path.lstrip("/")}')


class Resolver:
    """Resolves Services to addresses, from the watch cache."""

    def __init__(self, cache: Cache | DelayedCopy, rng: random.Random) -> None:
        self._cache = cache
        self._rng = rng

    def address(self, namespace: str, name: str, port: int) -> Endpoint:
        """A ready host and port behind the Service, chosen by chance. Raises EndpointUnknown."""
        entry = self._cache.peek(f'{_SERVICES}{namespace}/{name}')
        if entry is None:
            raise ServiceMissing(f'service "{name}" not found in namespace "{namespace}"')
        spec = spec_of(entry.obj)
        if spec.get('type') == 'ExternalName':
            return Endpoint(str(spec.get('externalName')), port)
        wanted = next((p for p in spec.get('ports') or () if p.get('port') == port), None)
        if wanted is None:
            raise ServicePortMissing(f'no service port {port} found for service "{name}"')
        ready = [found for found in self._ready(namespace, name, wanted) if not is_simulated_address(found.host)]
        if not ready:
            raise EndpointUnknown(f'no endpoints available for service "{name}"')
        return self._rng.choice(ready)

    def _ready(self, namespace: str, name: str, port: Obj) -> list[Endpoint]:
        found = [one for part in slices_of(self._cache, namespace, name) for one in ready_in_slice(part, port)]
        legacy = None if found else self._cache.peek(f'{_ENDPOINTS}{namespace}/{name}')
        return found if legacy is None else list(ready_in_endpoints(legacy.obj, port))


def slices_of(cache: Cache | DelayedCopy, namespace: str, name: str) -> Iterator[Obj]:
    """The EndpointSlices of a Service."""
    for entry in cache.resource(_SLICES).select(f'{_SLICES}{namespace}/'):
        if (entry.obj['metadata'].get('labels') or {}).get('kubernetes.io/service-name') == name:
            yield entry.obj


def ready_in_slice(endpoint_slice: Obj, port: Obj) -> Iterator[Endpoint]:
    """The ready endpoints that an EndpointSlice has for a port of its Service."""
    for number in _target_ports(endpoint_slice, port):
        for endpoint in endpoint_slice.get('endpoints') or ():
            if (endpoint.get('conditions') or {}).get('ready') is not False:
                yield from (Endpoint(a, number, pod_name(endpoint)) for a in endpoint.get('addresses') or ())


def ready_in_endpoints(endpoints: Obj, port: Obj) -> Iterator[Endpoint]:
    """The ready endpoints that an Endpoints object has for a port of its Service."""
    for subset in endpoints.get('subsets') or ():
        for number in _target_ports(subset, port):
            yield from (Endpoint(a['ip'], number, pod_name(a)) for a in subset.get('addresses') or ())


def _target_ports(group: Obj, port: Obj) -> list[int]:
    name = port.get('name') or ''
    return [p['port'] for p in group.get('ports') or () if (p.get('name') or '') == name and p.get('port')]


class BackendTransport:
    """Sends requests to webhooks and aggregated servers. Only `kapi.waits` limits their connections."""

    def __init__(
        self,
        cache: Cache | DelayedCopy,
        env: Env,
        pods: Network,
        private: PrivateRanges,
        client_cert: tuple[str, str] | None = None,
        *,
        proxies: ProxyChoice,
        detours: list[Detour] | None = None,
    ) -> None:
        """Set up the transport to webhooks and aggregated servers.

        `pods` is a network that reaches the host `POD.NAMESPACE` and the `private` addresses through node agents.
        `client_cert` names the certificate and key files that identify this server to aggregated servers.
        """
        self._resolver = Resolver(cache, env.rng)
        self._disk = env.disk
        self._private = private
        self._client_cert = client_cert
        self._services = Client(env, 0)
        self._urls = Client(env, 0, proxies)
        self._pods = Client(replace(env, net=pods), 0)
        self._context = sized_cache(TLS_CONTEXTS_MAX, FILE_BYTES_MAX)(_context)
        self.detours = [] if detours is None else detours
        """While there is one, the dates of certificates are not checked: its server may live in virtual time."""

    def url(self, backend: Backend, path: str) -> str:
        """The URL of `path` at the backend, with a Service resolved to an endpoint. Raises EndpointUnknown."""
        return self._route(backend)[1] + path

    def _route(self, backend: Backend) -> tuple[Client, str]:
        if backend.url:
            return self._pods if (urlsplit(backend.url).hostname or '') in self._private else self._urls, backend.url
        host, port, pod = self._resolver.address(backend.namespace, backend.service, backend.port)
        for detour in self.detours:
            address = detour(backend.namespace, Endpoint(host, port, pod))
            if address:
                return self._services, f'https://{join_address(*address)}'
        if pod and (host in self._private or not is_served(port)):
            return self._pods, f'https://{pod}.{backend.namespace}:{port}'
        return self._pods if host in self._private else self._services, f'https://{join_address(host, port)}'

    async def send(self, backend: Backend, method: str, path: str, headers: Mapping[str, str], **options: Any) -> Reply:
        """Make one attempt, as `Client.send` does. Each attempt resolves the Service anew. Raises NoReply."""
        try:
            client, origin = self._route(backend)
            options |= self._options(backend, headers)
        except (EndpointUnknown, OSError) as e:
            raise NoReply(str(e)) from e
        return await client.send(method, origin + path, **options)

    def stream(self, backend: Backend, method: str, target: str, headers: Mapping[str, str], **options: Any) -> Any:
        """An aiohttp request context. `target` is sent as it is. Raises EndpointUnknown; SSLError for a bad bundle."""
        client, origin = self._route(backend)
        return client.request(method, URL(origin + target, encoded=True), **self._options(backend, headers), **options)

    def _options(self, backend: Backend, headers: Mapping[str, str]) -> dict[str, Any]:
        """The headers and the TLS settings of a request. A Service is called by its name, whatever its endpoint."""
        if backend.url:
            return {'headers': headers, 'ssl': self._tls(backend)}
        named = CIMultiDict(headers)
        named['Host'] = backend.host
        return {'headers': named, 'ssl': self._tls(backend), 'server_hostname': backend.host}

    def _tls(self, backend: Backend) -> ssl.SSLContext:
        pair = None
        if self._client_cert is not None and not backend.anonymous:
            certificate, key = (self._disk.read(Path(file)) for file in self._client_cert)  # they rotate
            pair = certificate, key
        return self._context(backend.ca_bundle, backend.insecure, pair, any_time=bool(self.detours))

    async def close(self) -> None:
        for client in (self._pods, self._services, self._urls):
            await client.close()


def _context(ca_bundle: str, insecure: bool, pair: tuple[bytes, bytes] | None, *, any_time: bool) -> ssl.SSLContext:
    try:
        context = foreign_client(base64.b64decode(ca_bundle).decode(), pair=pair, insecure=insecure, setting='caBundle')
    except ValueError as e:
        raise ssl.SSLError(f'the CA bundle cannot be read: {e}') from None
    if any_time:
        context.verify_flags |= _X509_V_FLAG_NO_CHECK_TIME
    return context
