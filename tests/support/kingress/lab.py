"""A real API server, load balancer controller and ingress proxy on one thread, with echo servers as backends.

The proxy runs under its own role. Its node has no privilege, so ports 80 and 443 are served at 20080 and 20443.
"""

import asyncio
import base64
import hashlib
import http.client
import itertools
import json
import os
import socket
import ssl
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass, replace
from email.message import Message
from pathlib import Path

import yaml
from aiohttp import web

from kapi.app import run
from kapi.config import ApiConfig
from kclient.api import Client
from kclient.kubeconfig import ClientConfig
from kcontrol.config import ControlConfig
from kcontrol.controllers import CONTROLLERS
from kcontrol.runner import Runner
from kcore import tasks
from kcore.contracts.balancer import CONDITION, LOWEST_PORT_ANNOTATION
from kcore.contracts.gap_recorder import GapRecorder
from kcore.contracts.ingress import INGRESSES
from kcore.env import Env
from kcore.meta.gvk import ENDPOINTSLICES, EVENTS, NAMESPACES, NODES, SECRETS, SERVICES
from kcore.meta.objects import get_condition, key_of, uid_of
from kcore.network.pem_files import as_file
from kcore.network.serving import serving_app
from kingress.controller import Controller
from kingress.dial import from_host
from kingress.routing import certificates
from tests.lab.waiting import until_sync
from tests.support.ports import free_port

NET = f'127.{224 + os.getpid() % 16}.{os.getpid() // 16 % 256}'
INGRESS = f'{NET}.1'
PODS = f'{NET}.250'
HTTP = 20080
HTTPS = 20443
PATIENCE_S = 40
NGINX = 'nginx.ingress.kubernetes.io/'


@dataclass
class Reply:
    status: int
    headers: Message
    body: bytes

    @property
    def seen(self) -> dict:
        """The request as the echo server got it."""
        assert self.status == 200, self.body
        return json.loads(self.body)

    @property
    def outcome(self) -> str | int:
        """The backend's name, or the proxy's status."""
        return self.headers['x-backend'] or self.status


def connect(address=INGRESS, port=0, *, tls: str = '', trust: bytes = b'', source='', client=()) -> socket.socket:
    """Open a connection to the proxy. tls: the server name, if it is to use TLS. client: certificate and key."""
    sock = socket.create_connection((address, port or (HTTPS if tls else HTTP)), PATIENCE_S, (source, 0))
    if not tls:
        return sock
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    if client:
        with as_file(client) as path:
            context.load_cert_chain(path)
    if trust:
        context.load_verify_locations(cadata=trust.decode())
    else:
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE
    return context.wrap_socket(sock, server_hostname=tls)


def reply(sock: socket.socket, method='GET') -> Reply:
    with closing(http.client.HTTPResponse(sock, method=method)) as response:
        response.begin()
        return Reply(response.status, response.headers, response.read())


def receive(sock: socket.socket, end: bytes) -> bytes:
    """Read until the data end with these bytes."""
    data = b''
    while not data.endswith(end):
        piece = sock.recv(1 << 20)
        assert piece
        data += piece
    return data


def ask(sock: socket.socket, url='/', headers=(), *, method='GET', body=None) -> Reply:
    """Send a request on a connection and return the reply. url: host/path."""
    host, _, path = url.partition('/')
    connection = http.client.HTTPConnection('unused')
    connection.sock = sock
    connection.request(method, f'/{path}', body, {'Host': host or 'any.test', **dict(headers)})
    return reply(sock, method)


def fetch(url='/', headers=(), *, method='GET', body=None, **where) -> Reply:
    with connect(**where) as sock:
        return ask(sock, url, headers, method=method, body=body)


def to(service: str, port: int | str = 80) -> dict:
    return {'service': {'name': service, 'port': {'number' if isinstance(port, int) else 'name': port}}}


def rules(*lines: str) -> list[dict]:
    """Build the rules of an Ingress from lines of `host/path service [pathType]`."""
    found = []
    for url, service, kind, *_ in (f'{line} Prefix'.split() for line in lines):
        host, _, path = url.partition('/')
        paths = [{'path': f'/{path}', 'pathType': kind, 'backend': to(service)}]
        found.append({'http': {'paths': paths}} | ({'host': host} if host else {}))
    return found


class Lab:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._stack = AsyncExitStack()
        self._env = Env.real(seed=1)
        self._made: dict[tuple, dict] = {}
        self._numbers = itertools.count()
        self.ports: dict[str, int] = {}
        self.requests: list[dict] = []
        """All requests that the echo servers have received."""
        self.crashes: list[dict] = []
        loop.set_exception_handler(lambda _, context: self.crashes.append(context))

    def call(self, coroutine):
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(PATIENCE_S)

    async def _start(self, component) -> None:
        ready = asyncio.Event()
        self._stack.push_async_callback(tasks.stop, asyncio.ensure_future(component(ready.set)))
        await ready.wait()

    async def open(self, pki: Path) -> None:
        listen = f'127.0.0.1:{free_port()}'
        api = ApiConfig(
            listen=listen,
            storage='memory://',
            tls_cert=pki / 'api.crt',
            tls_key=pki / 'api.key',
            addons=True,
            require_default_account=False,
            client_ca=pki / 'ca.crt',
            service_cidr=f'{NET}.128/26',
        )
        await self._start(lambda ready: run(api, self._env, ready))
        files = [(pki / name).read_bytes() for name in ('ca.crt', 'admin.crt', 'admin.key')]

        async def client(*user: str) -> Client:
            config = ClientConfig((f'https://{listen}',), *files)
            config = replace(config, acting_as=tuple(('Impersonate-User', name) for name in user))
            return await self._stack.enter_async_context(Client(config, self._env, user_agent='lab'))

        self.admin = await client()
        node = {'name': 'n', 'annotations': {LOWEST_PORT_ANNOTATION: '1024'}}
        await self.admin.create(NODES, {'metadata': node})
        chosen = [one for one in CONTROLLERS if one.name in {'loadbalancer', 'gatewayclass'}]
        settings = ControlConfig(kubeconfig=pki, identity='lab', load_balancer_cidr=f'{NET}.0/24')
        runner = Runner(await client('system:kube-controller-manager'), self._env, settings, chosen)
        self._stack.push_async_callback(tasks.stop, asyncio.ensure_future(runner.run()))
        for name in ('a', 'b', 'c', 'secure'):
            self.ports[name] = await self._echo(name)
        gaps = GapRecorder(self._env, None)
        self.controller = Controller(await client('kubeling:ingress'), 'lab', from_host, gaps=gaps)
        self._stack.push_async_callback(self.controller.server.close, 0)
        await self._start(self.controller.run)

    async def close(self) -> None:
        await self._stack.aclose()

    async def _echo(self, name: str) -> int:
        async def echo(request: web.Request) -> web.StreamResponse:
            if request.headers.get('Upgrade') == 'websocket':
                ws = web.WebSocketResponse()
                await ws.prepare(request)
                async for message in ws:
                    await ws.send_str(f'{name}: {message.data}')
                return ws
            seen = {key.lower(): ','.join(request.headers.getall(key)) for key in request.headers}
            seen |= {'backend': name, 'method': request.method, 'target': request.raw_path, 'client': request.remote}
            self.requests.append(seen | {'sha': hashlib.sha256(await request.content.read()).hexdigest()})
            return web.json_response(self.requests[-1], headers={'x-backend': name, 'x-old': 'old'})

        app = web.Application()
        tls = certificates.load(certificates.self_signed(name, [name]))
        app.router.add_route('*', r'/{path:[\s\S]*}', echo)
        server = serving_app(self._env.net, app, f'{PODS}:0', tls if name == 'secure' else None, shutdown_timeout=0.1)
        return (await self._stack.enter_async_context(server))[1]

    def furnish(self) -> None:
        """Create the objects that all tests share."""
        self.put(NAMESPACES, 'other', labels={'team': 'blue'})
        for name in ('a', 'b', 'c', 'secure', 'other/a', 'other/b'):
            self.service(name, self.ports[name.rpartition('/')[2]])
        self.settle()
        self._made.clear()

    def put(self, resource, key: str, spec: dict | str | None = None, *, annotations=None, labels=None, **more) -> None:
        """Create or replace an object."""
        name, namespace = self._place(resource, key)
        metadata = {'name': name, 'namespace': namespace, 'annotations': annotations, 'labels': labels}
        obj = {'apiVersion': resource.api_version, 'kind': resource.kind, **more}
        obj |= {'metadata': {field: value for field, value in metadata.items() if value}}
        obj |= {} if spec is None else {'spec': yaml.safe_load(spec) if isinstance(spec, str) else spec}
        applied = self.admin.patch(resource, name, obj, namespace, kind='apply', field_manager='lab', force=True)
        self._made[resource, key] = self.call(applied)

    @staticmethod
    def _place(resource, key: str) -> tuple[str, str | None]:
        namespace, _, name = key.rpartition('/')
        return name, (namespace or 'default') if resource.namespaced else None

    def get(self, resource, key: str) -> dict:
        return self.call(self.admin.get(resource, *self._place(resource, key)))

    def delete(self, resource, key: str) -> None:
        self.call(self.admin.delete(resource, *self._place(resource, key)))
        gone = self._made.pop((resource, key))
        store = self.controller._informers.get(resource).store
        until_sync(lambda: uid_of(store.get(key_of(gone)) or {}) != uid_of(gone))  # the controller may take the name

    def keep(self, resource, key: str) -> None:
        """Keep an object after the test. No controller would finish the deletion of a namespace."""
        self.settle()
        del self._made[resource, key]

    def clear(self) -> None:
        for made in [*self._made]:
            self.delete(*made)
        self.settle()
        self.requests.clear()

    def settle(self) -> None:
        """Wait until the proxy has seen all changes, has its addresses and has written all statuses."""

        async def settled() -> bool:
            informer = self.controller._informers.get
            plan = self.controller._plan
            services = [informer(SERVICES).store.get(key) or {} for key in plan.services]
            return (
                all(
                    informer(r).seen_revision >= int(o['metadata']['resourceVersion'])
                    for (r, _), o in self._made.items()
                )
                and not (self.controller._stale.is_set() or self.controller._next is not plan or plan.writes)
                and all(get_condition(s, CONDITION) for s in services if s['spec']['type'] == 'LoadBalancer')
            )

        until_sync(lambda: self.call(settled()))

    def tick(self, seconds: int) -> None:
        """Let the proxy's idle timeouts advance."""

        async def advance() -> None:
            for _ in range(seconds):
                self.controller.server.tick()

        self.call(advance())

    def service(self, key: str, *ports: int, ready=True, address=PODS, protocol='http', **spec) -> None:
        named = {'name': 'web', 'protocol': 'UDP' if protocol == 'udp' else 'TCP'}
        self.put(SERVICES, key, {'ports': [named | {'port': 80, 'appProtocol': protocol}], **spec})
        for number, port in enumerate(ports):
            self.put(
                ENDPOINTSLICES,
                f'{key}-{number}',
                labels={'kubernetes.io/service-name': key.rpartition('/')[2]},
                addressType='IPv4',
                ports=[named | {'port': port}],
                endpoints=[{'addresses': [address], 'conditions': {'ready': ready}}],
            )

    def secret(self, key: str, data: dict[str, bytes]) -> None:
        self.put(SECRETS, key, data={name: base64.b64encode(value).decode() for name, value in data.items()})

    def certificate(self, key: str, *hosts: str) -> bytes:
        certificate, private = certificates.self_signed(f'test {next(self._numbers)}', hosts)
        self.secret(key, {'tls.crt': certificate, 'tls.key': private})
        return certificate

    def ingress(self, *lines: str, name='front', nginx: dict | None = None, **spec) -> None:
        annotations = {NGINX + key: value for key, value in (nginx or {}).items()}
        self.put(INGRESSES, name, {'rules': rules(*lines), **spec}, annotations=annotations)
        self.settle()

    def warned(self, reason: str, text: str) -> bool:
        """Waits for such an event about an object of this test."""
        uids = {obj['metadata']['uid'] for obj in self._made.values()}

        def fits(event: dict) -> bool:
            return event['involvedObject']['uid'] in uids and event['reason'] == reason and text in event['message']

        return until_sync(lambda: any(map(fits, self.call(self.admin.list(EVENTS)).items)))
