"""The kubelet's own HTTPS API: logs, health, pods; streams are in `streams`, figures in `stats`.

`access` authorizes its clients. Two more listeners are optional: a plain `/healthz`, and a read-only API without
TLS or authentication. Errors are plain text in the kubelet's words; the API server turns them into a Status.
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from datetime import timedelta
from pathlib import Path
from typing import Any

import structlog
from aiohttp import web
from multidict import CIMultiDict

from kclient.release import Release
from kcore import installation
from kcore.contracts.components import Runs
from kcore.env import Env, openfiles
from kcore.features import zpages
from kcore.meta.objects import get_path
from kcore.meta.times import parse_time
from kcore.network.serving import serving_app
from kcore.network.tls import Identity
from knode.logs.live.container import read_log
from knode.logs.live.records import LogOptions
from knode.network.netns.node import NodeNetwork
from knode.node.config import NodeConfig
from knode.node.errors import BadRequestError, NotFoundError, ProtocolRefused
from knode.node.linux.loopback import AddressMap
from knode.pods.model import EVICTED, containers_of
from knode.pods.state import PodState
from knode.pods.stats.network import SOCKETS_MAX, listening_sockets
from knode.pods.status import RUNTIME
from knode.pods.witnessed import STATUS_LISTS
from knode.pods.workers import Workers
from knode.runtime.driver import ContainerRecord
from knode.server.access import AccessControl
from knode.server.nodelogs import NodeLogs
from knode.server.stats import StatsHandlers
from knode.server.traffic import Traffic

log = structlog.get_logger('knode.server')

STREAM_PATHS = (
    '/exec/{namespace}/{pod}/{container}',
    '/attach/{namespace}/{pod}/{container}',
    '/portForward/{namespace}/{pod}',
    '/connect/{namespace}/{pod}/{scheme}/{port}',
    '/connect/{address}/{scheme}/{port}',
)
SHUTDOWN_S = 0.1
"""How long open requests may delay the end of the agent. Streams never end by themselves."""
URL_SETTINGS = frozenset({'registry_mirrors', 'log_forward_elasticsearch', 'log_forward_loki'})
"""The settings that `/flagz` leaves out, because their URLs may hold a token."""

Handler = Callable[[web.Request], Awaitable[web.StreamResponse]]


class NodeServer:
    def __init__(
        self,
        config: NodeConfig,
        env: Env,
        workers: Workers,
        stats: StatsHandlers,
        access: AccessControl,
        *,
        node: NodeNetwork | None = None,
        address_map: AddressMap | None = None,
        release: Release | None = None,
    ) -> None:
        self._node = node
        self._release = release or Release()
        self._started = env.clock.wall()
        self._config = config
        self._env = env
        self._workers = workers
        self._address_map = address_map or AddressMap()
        self._stats = stats
        self._access = access
        self._traffic = Traffic(env.clock, stats.registry)
        self._servers = contextlib.AsyncExitStack()
        self.port = 0
        self.find_component: Callable[[str, str], Runs | None] = lambda namespace, name: None
        """Finds the component that a mirror pod stands for."""

    async def start(self, *routes: web.RouteDef) -> None:
        """Start listening, also for these further authorized routes.

        Raises OSError for a taken address or a bad certificate.
        """
        config = self._config
        if config.healthz_listen:
            health = web.Application()
            self._add_health(health)
            await self._listen(health, config.healthz_listen, None)
        if config.read_only_listen:
            await self._listen(
                self._reading(web.Application(middlewares=[self._traffic.counted('readonly'), _errors])),
                config.read_only_listen,
                None,
            )
        app = self._reading(web.Application(middlewares=[self._traffic.counted('readwrite'), self._guard, _errors]))
        app.router.add_get('/containerLogs/{namespace}/{pod}/{container}', self._logs)
        app.router.add_get('/sockets/{namespace}/{pod}', self._sockets)
        app.router.add_get('/configz', self._stats.configz)
        for path in zpages.GATES:
            app.router.add_get(path, self._zpage)
        app.router.add_get('/runningpods/', self._running_pods)
        app.router.add_get('/runningpods', self._running_pods)
        app.router.add_post('/checkpoint/{namespace}/{pod}/{container}', self._checkpoint)
        NodeLogs(self._env, self._workers).add_routes(app.router)
        app.router.add_routes(routes)
        for path in STREAM_PATHS:
            for method in ('GET', 'POST'):  # WebSockets begin with the one, SPDY with either
                app.router.add_route(method, path, self._stream)
        self.port = await self._listen(app, config.listen, self._tls())

    async def _stream(self, request: web.Request) -> web.StreamResponse:
        from knode.server.streams.handlers import StreamHandlers  # noqa: PLC0415 — most agents never serve a stream

        _check_descriptors()
        return await StreamHandlers(self._workers, self._node).serve(request)

    def _reading(self, app: web.Application) -> web.Application:
        """Add the routes that the read-only port has, too."""
        self._add_health(app)
        app.router.add_get('/pods', self._pods)
        self._stats.add_routes(app.router)
        return app

    def _add_health(self, app: web.Application) -> None:
        for path in ('/healthz', '/healthz/ping'):
            app.router.add_get(path, self._healthz)

    async def _listen(self, app: web.Application, address: str, tls: ssl.SSLContext | None) -> int:
        server = serving_app(self._env.net, app, address, tls, shutdown_timeout=SHUTDOWN_S)
        _, port = await self._servers.enter_async_context(server)
        return port

    def _tls(self) -> ssl.SSLContext | None:
        c = self._config
        if c.tls_cert is None or c.tls_key is None or c.client_ca is None:
            return None
        # A client without a certificate may still have a token.
        wanted = ssl.CERT_OPTIONAL if c.authorization_mode == 'Webhook' else ssl.CERT_REQUIRED
        return Identity(self._env, (c.tls_cert, c.tls_key), (c.client_ca,), client_certificates=wanted).server()

    async def close(self) -> None:
        await self._servers.aclose()

    @web.middleware
    async def _guard(self, request: web.Request, handler: Handler) -> web.StreamResponse:
        if request.transport is None:
            raise ConnectionResetError
        with self._access.revocations.guarding(request.transport):
            return await self._access.refusal(request) or await handler(request)

    async def _healthz(self, request: web.Request) -> web.Response:
        return web.Response(text='ok')

    async def _zpage(self, request: web.Request) -> web.Response:
        gates = self._release.gates
        if request.path not in zpages.paths(gates):
            raise NotFoundError('404 page not found\n')
        if request.path == '/flagz':
            page = zpages.flagz(self._config.model_dump(mode='json', include={*NodeConfig.model_fields} - URL_SETTINGS))
        else:
            page = zpages.statusz(gates, self._started, self._env.clock.wall(), ('/configz', '/healthz', '/metrics'))
        return web.Response(text=page.text('kubelet'))

    async def _pods(self, request: web.Request) -> web.Response:
        return _pod_list([{**s.pod, 'status': s.status} for s in self._workers.states()])

    async def _running_pods(self, request: web.Request) -> web.Response:
        """List the pods that the runtime knows, whatever the API says."""
        items = []
        for state in self._workers.states():
            running = [r for records in state.records().values() for r in records if r.running]
            meta = {k: state.pod['metadata'][k] for k in ('name', 'namespace', 'uid')}
            containers = [{'name': r.name, 'image': r.facts.image, 'resources': {}} for r in running]
            if containers:
                items.append({'metadata': meta, 'spec': {'containers': containers}, 'status': {}})
        return _pod_list(items)

    async def _checkpoint(self, request: web.Request) -> web.Response:
        """Answer a checkpoint request as a runtime does that cannot checkpoint containers."""
        where = request.match_info
        worker = self._workers.find(where['namespace'], where['pod'])
        container = where['container']
        if worker is None:
            raise NotFoundError('pod does not exist')
        if container not in {c['name'] for c, _ in containers_of(worker.state.pod['spec'])}:
            raise NotFoundError(f'container {container} does not exist')
        why = 'rpc error: code = Unimplemented desc = method CheckpointContainer not implemented'
        text = f'checkpointing of {where["namespace"]}/{where["pod"]}/{container} failed ({why})'
        return web.Response(status=500, text=text)

    async def _sockets(self, request: web.Request) -> web.Response:
        """The addresses and TCP ports on which a pod listens, for `kctl why`."""
        worker = self._workers.find(request.match_info['namespace'], request.match_info['pod'])
        state = worker.state if worker else None
        if not (state and state.handle and state.own_network and state.sandbox) or state.driver.capabilities.simulated:
            raise NotFoundError('there is no such pod with a network of its own')
        found = await asyncio.to_thread(listening_sockets, state.handle.pid)
        if not state.driver.capabilities.is_traced:
            return web.json_response(found)
        own = self._address_map.listeners_of(state.address, found) if 0 < len(found) < SOCKETS_MAX else None
        if own is None:
            raise NotFoundError('the sockets of this traced pod are not known')
        return web.json_response(own)

    async def _logs(self, request: web.Request) -> web.StreamResponse:
        where = request.match_info
        if _flag(request.query, 'follow'):
            _check_descriptors()
        worker = self._workers.find(where['namespace'], where['pod'])
        if worker is None:
            return await _send(request, self._component_log(request))
        options = log_options(request.query, self._env)
        record = find_record(worker.state, where['container'], previous=_flag(request.query, 'previous'))
        if worker.state.ended and worker.state.status.get('reason') == EVICTED:
            # A kubelet removes such a pod's containers. It has sent the status 200 before it misses the log.
            return web.Response(text=f'unable to retrieve container logs for {RUNTIME}://{record.id}')
        changed = asyncio.Event()
        worker.sync_listeners.add(changed)

        def ended() -> bool:
            return request.transport is None or _ended(worker.state, record)

        try:
            return await _send(request, read_log(Path(record.log), options, ended, changed))
        finally:
            worker.sync_listeners.discard(changed)

    def _component_log(self, request: web.Request) -> AsyncGenerator[bytes]:
        namespace, name, container = (request.match_info[key] for key in ('namespace', 'pod', 'container'))
        runs = self.find_component(namespace, name)
        if runs is None:
            raise NotFoundError(f'pod "{name}" not found\n')
        if container != runs.component:
            raise BadRequestError(f'container {container} is not valid for pod {name}')
        run = runs.last_ended if _flag(request.query, 'previous') else runs.latest
        if run is None:
            raise BadRequestError(f'previous terminated container "{container}" in pod "{name}" not found')

        def ended() -> bool:
            now = self.find_component(namespace, name)
            return (
                request.transport is None or now is None or bool(now.latest.finished) or now.restarts != runs.restarts
            )

        from knode.server import componentlogs  # noqa: PLC0415 — few agents have such pods

        return componentlogs.read_log(runs, run, log_options(request.query, self._env), ended)


def _check_descriptors() -> None:
    """Raise HTTPTooManyRequests if a further stream would take from the descriptors that pods need."""
    if not openfiles.may_open_for_client():
        raise web.HTTPTooManyRequests(text=f'the node agent {openfiles.SHORTAGE}')


async def _send(request: web.Request, pieces: AsyncGenerator[bytes]) -> web.StreamResponse:
    response = web.StreamResponse(headers={'Content-Type': 'text/plain'})
    response.enable_chunked_encoding()
    await response.prepare(request)
    try:
        async with contextlib.aclosing(pieces):
            async for text in pieces:
                await response.write(text)
        await response.write_eof()
    except ConnectionError:
        log.debug('log reader left', path=request.path)
    return response


def _pod_list(items: Sequence[Mapping[str, Any]]) -> web.Response:
    return web.json_response({'kind': 'PodList', 'apiVersion': 'v1', 'metadata': {}, 'items': items})


@web.middleware
async def _errors(request: web.Request, handler: Handler) -> web.StreamResponse:
    try:
        return await handler(request)
    except NotFoundError as e:
        return web.Response(status=404, text=str(e))
    except (BadRequestError, ValueError) as e:
        return web.Response(status=400, text=str(e))
    except ProtocolRefused as e:
        return web.Response(status=403, text=str(e), headers=CIMultiDict(e.headers))
    except (ImportError, AttributeError, FileNotFoundError) as e:  # as when the environment was deleted
        if not installation.is_broken():
            raise
        log.error('request crashed', path=request.path, exc_info=e)
        return web.Response(status=500, text=installation.NOTICE)


def _ended(state: PodState, record: ContainerRecord) -> bool:
    return not any(r.id == record.id and r.running for rs in state.records().values() for r in rs)


def _flag(query: Mapping[str, str], name: str) -> bool:
    return query.get(name, '').lower() in {'true', '1', 't'}


def log_options(query: Mapping[str, str], env: Env) -> LogOptions:
    """Parse the query of a log request. Raises BadRequestError naming the parameter."""
    numbers: dict[str, int | None] = {}
    for name in ('tailLines', 'limitBytes', 'sinceSeconds'):
        try:
            numbers[name] = int(query[name]) if query.get(name) else None
        except ValueError:
            raise BadRequestError(f'{name}: must be a whole number, not {query[name]!r}') from None
    since = None
    if numbers['sinceSeconds'] is not None:
        since = env.clock.wall() - timedelta(seconds=numbers['sinceSeconds'])
    elif query.get('sinceTime'):
        since = parse_time(query['sinceTime'])
    stream = query.get('stream') or 'All'
    if stream not in {'All', 'Stdout', 'Stderr'}:
        raise BadRequestError(f'stream: must be All, Stdout or Stderr, not {stream!r}')
    return LogOptions(
        follow=_flag(query, 'follow'),
        timestamps=_flag(query, 'timestamps'),
        tail_lines=numbers['tailLines'],
        limit_bytes=numbers['limitBytes'],
        since=since,
        stream=stream,
    )


def find_record(state: PodState, container: str, *, previous: bool) -> ContainerRecord:
    """The attempt whose log is asked for. Raises BadRequestError, NotFoundError in kubelet's words."""
    name = state.pod['metadata']['name']
    if container not in {c['name'] for c, _ in containers_of(state.pod['spec'])}:
        raise BadRequestError(f'container {container} is not valid for pod {name}')
    records = state.records().get(container) or []
    if previous:  # the attempt that `lastState` shows, which during a back-off is the latest one
        shown = (s for key in STATUS_LISTS for s in state.status.get(key) or () if s['name'] == container)
        wanted = get_path(next(shown, {}), 'lastState.terminated.containerID') or ''
        for record in records:
            if record.id == wanted.rpartition('/')[2]:
                return record
        raise BadRequestError(f'previous terminated container "{container}" in pod "{name}" not found')
    if not records:
        raise BadRequestError(
            f'container "{container}" in pod "{name}" is waiting to start: {_waiting(state, container)}'
        )
    return records[-1]


def _waiting(state: PodState, container: str) -> str:
    wait = state.waits.get(container)
    if wait is None:
        return 'PodInitializing' if state.pod['spec'].get('initContainers') else 'ContainerCreating'
    if wait.reason in {'ErrImagePull', 'ImagePullBackOff'}:
        return 'trying and failing to pull image'
    if wait.reason == 'InvalidImageName':
        return 'image name is invalid'
    return wait.reason
