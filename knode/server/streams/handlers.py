"""`/exec` and `/attach`: connects a client's streams to a new command in a container, or to the container itself."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable
from functools import partial

import structlog
from aiohttp import web

from kcore.tasks import first
from knode.network.netns.node import NodeNetwork
from knode.node.errors import BadRequestError, NodeError, NotFoundError, ShimError
from knode.pods.model import containers_of
from knode.pods.state import PodState
from knode.pods.workers import Workers
from knode.runtime.driver import ContainerRecord, Handle, Streams
from knode.server.streams import portchannels, portforward
from knode.server.streams.channels import OFFER, V5, Channels
from knode.server.streams.podports import PodPorts, relay
from knode.server.streams.portforward import TUNNELLED
from knode.server.streams.remote import STDERR, STDOUT, RemoteStreams, exit_status, failure
from knode.server.streams.spdy_remote import SpdyStreams
from knode.server.streams.upgraded import asks_for_spdy

log = structlog.get_logger('knode.streams')

PARAMETERS = {
    **{name: name for name in ('stdin', 'stdout', 'stderr', 'tty')},
    'input': 'stdin',
    'output': 'stdout',
    'error': 'stderr',
}
"""What each query parameter asks for. The API has the first names, and a kubelet the others."""


class NotRunningError(NodeError):
    """An exec or an attach names a container that does not run. HTTP 500, as from a kubelet."""


class StreamHandlers:
    def __init__(self, workers: Workers, node: NodeNetwork | None = None) -> None:
        self._workers = workers
        self._node = node

    async def serve(self, request: web.Request) -> web.StreamResponse:
        verb = request.path.split('/')[1]
        if verb in ('exec', 'attach'):
            try:
                return await self._join(request, is_exec=verb == 'exec')
            except NotRunningError as e:
                return web.Response(status=500, text=str(e))
        return await (self._forward(request) if verb == 'portForward' else self._connect(request))

    def _pod(self, request: web.Request) -> PodState:
        where = request.match_info
        worker = self._workers.find(where['namespace'], where['pod'])
        if worker is None:
            raise NotFoundError(f'pod does not exist: {where["pod"]}_{where["namespace"]}')
        return worker.state

    def _target(self, request: web.Request) -> tuple[PodState, Handle, ContainerRecord]:
        where = request.match_info
        state = self._pod(request)
        records = state.records().get(where['container']) or []
        handle = state.handle
        if not records or handle is None or not records[-1].running:
            raise NotRunningError(f'container not found ("{where["container"]}")')
        if not _is_websocket(request) and not asks_for_spdy(request):
            raise BadRequestError('Upgrade request required')
        return state, handle, records[-1]

    async def _connect(self, request: web.Request) -> web.StreamResponse:
        where = request.match_info
        if 'Upgrade' not in request.headers:
            raise BadRequestError('Upgrade request required')
        port = int(where['port']) if where['port'].isdecimal() else 0
        tls = where['scheme'] == 'https'
        if not 0 < port < 65536:
            raise BadRequestError(f'invalid port {where["port"]}')
        address = where.get('address')
        if address is None:
            return await PodPorts(self._pod(request)).relay(request, port, tls=tls)
        if self._node is None or not self._node.covers(address):
            raise NotFoundError(f'{address} is no private address of this cluster')
        return await relay(request, address, partial(self._node.connect, address, port), tls=tls)

    async def _forward(self, request: web.Request) -> web.StreamResponse:
        pod = PodPorts(self._pod(request))
        if asks_for_spdy(request) or TUNNELLED in request.headers.get(OFFER, ''):
            return await portforward.serve(request, pod)
        if _is_websocket(request):
            return await portchannels.serve(request, pod)
        raise BadRequestError('Upgrade request required')

    async def _join(self, request: web.Request, *, is_exec: bool) -> web.StreamResponse:
        """Serve an exec or an attach."""
        wants = _wants(request)
        streams = SpdyStreams(wants) if asks_for_spdy(request) else Channels(wants)
        argv = request.query.getall('command', [])
        work: Callable[[], Awaitable[None]]
        try:
            if not wants - {'tty'}:
                raise BadRequestError('you must specify at least 1 of stdin, stdout, stderr')
            target = self._target(request)
            if is_exec and not argv:
                raise BadRequestError('you must specify at least 1 command for the container')
            work = partial(_exec, streams, *target, argv) if is_exec else partial(_attach, streams, *target)
        except (BadRequestError, NotRunningError) as e:
            if V5 not in request.headers.get(OFFER, '') or not _is_websocket(request):
                raise
            # Kubernetes translates v5 to SPDY. Its translator accepts the client before it asks the runtime.
            work = partial(streams.finish, failure(f'unable to upgrade connection: {e}'))
        try:
            await streams.open(request)
        except ConnectionError as e:
            log.info('a client left before its streams were open', path=request.path, err=str(e))
        else:
            await work()
        return streams.response


async def _exec(
    streams: RemoteStreams, state: PodState, handle: Handle, record: ContainerRecord, argv: list[str]
) -> None:
    """Run a command to its end, whether or not its client stays.

    Source: containerd internal/cri/server/container_execsync.go.
    """
    try:
        theirs = _open_streams(streams, lambda: state.driver.terminal(handle, record.id))
        try:
            outcome = exit_status(await state.driver.exec(handle, record.id, argv, theirs))
        finally:
            _close(theirs)  # our copies would keep the streams from ending
        if not theirs.tty:
            await streams.outputs_ended()  # a background process may still write
    except ShimError as e:
        outcome = failure(f'error executing command in container: {e}')
    except asyncio.CancelledError:  # the agent stops
        await streams.release()
        raise
    await streams.finish(outcome)


async def _attach(streams: RemoteStreams, state: PodState, handle: Handle, record: ContainerRecord) -> None:
    """Attach a client. The end of its input detaches it, or ends the container's (`stdinOnce` without a terminal).

    Source: containerd internal/cri/io/container_io.go, Attach.
    """
    out, child_out = os.pipe()
    err, child_err = os.pipe()
    try:
        attached = await state.driver.attach(handle, record.id, child_out, child_err)
    except ShimError as e:
        os.close(out)
        os.close(err)
        await streams.finish(failure(f'error attaching to container: {e}'))
        return
    finally:
        os.close(child_out)
        os.close(child_err)
    stdin = attached.stdin
    terminal = os.dup(stdin) if attached.tty and stdin >= 0 else -1
    if stdin >= 0 and 'stdin' not in streams.wants:
        os.close(stdin)
        stdin = -1
    streams.carry(stdin=stdin, outputs=[(STDOUT, out), (STDERR, err)], terminal=terminal)
    await first(streams.outputs_ended(), streams.left.wait(), streams.input_ended.wait())
    if stdin >= 0 and not attached.tty and _stdin_once(state, record.name):
        with contextlib.suppress(ShimError):  # the container has ended
            await state.driver.close_stdin(handle, record.id)
        await first(streams.outputs_ended(), streams.left.wait())
    await streams.detach()
    await streams.finish(exit_status(0))


def _stdin_once(state: PodState, name: str) -> bool:
    return any(c['name'] == name and c.get('stdinOnce') for c, _ in containers_of(state.pod['spec']))


def _is_websocket(request: web.Request) -> bool:
    return request.headers.get('Upgrade', '').lower() == 'websocket'


def _wants(request: web.Request) -> set[str]:
    """Which of stdin, stdout, stderr and tty the caller asked for. A terminal has no separate stderr."""
    wants = {name for key, name in PARAMETERS.items() if request.query.get(key, '').lower() in ('true', '1')}
    return wants - {'stderr'} if 'tty' in wants else wants


def _open_streams(streams: RemoteStreams, terminal: Callable[[], tuple[int, int]]) -> Streams:
    """Create the command's pipes or terminal and return its ends. `streams` takes over the other ends."""
    wants = streams.wants
    if 'tty' in wants:
        master, slave = terminal()
        streams.carry(
            stdin=os.dup(master) if 'stdin' in wants else -1, outputs=[(STDOUT, master)], terminal=os.dup(master)
        )
        return Streams(slave, os.dup(slave), os.dup(slave), tty=True)
    out, child_out = os.pipe()
    err, child_err = os.pipe()
    ours = -1
    if 'stdin' in wants:
        child_in, ours = os.pipe()
    else:
        child_in = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
    streams.carry(stdin=ours, outputs=[(STDOUT, out), (STDERR, err)], terminal=-1)
    return Streams(child_in, child_out, child_err)


def _close(streams: Streams) -> None:
    for fd in (streams.stdin, streams.stdout, streams.stderr):
        os.close(fd)
