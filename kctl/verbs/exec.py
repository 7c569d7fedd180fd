"""`kctl exec POD -- COMMAND`: run a program in a container, over a WebSocket (v5.channel.k8s.io).

Each message begins with the number of its channel: 0 standard input, 1 output, 2 errors, 3 the final Status, 4 terminal
size, 255 the end of another channel. The exit code is the program's.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shutil
import sys
import termios
import threading
import tty
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import click

from kclient.blocking.errors import CommandError, Unreachable, refusal
from kcore import imports, tasks
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import Session, Verb, warn, with_session
from kctl.verbs.lib.targets import named
from kctl.verbs.lib.workloads import for_connections, pods_of
from kctl.verbs.logs import default_container, valid_container

if TYPE_CHECKING:
    import aiohttp


STDIN, STDOUT, STDERR, STATUS, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
PROTOCOLS = ('v5.channel.k8s.io', 'v4.channel.k8s.io')
CHUNK = 32_768
"""Bytes of standard input in one message."""
CHUNKS_WAITING_MAX = 16
"""The most chunks of standard input that may wait to be sent. At the limit, reading pauses."""


@click.command('exec', cls=Verb, context_settings={'ignore_unknown_options': False, 'allow_interspersed_args': True})
@with_session
@click.argument('args', nargs=-1)
@click.option('-c', '--container', default='', help='Name of the container.')
@click.option('-i', '--stdin', is_flag=True, help='Pass standard input on.')
@click.option('-t', '--tty', is_flag=True, help='Allocate a TTY.')
@click.option('-q', '--quiet', is_flag=True, help='Print only the output of the program.')
def command(session: Session, args: tuple[str, ...], **options: Any) -> int:
    """Run a command in a container: `exec hello-x -- ls -l`, `exec -it deploy/hello -- sh`."""
    if len(args) < 2:
        raise CommandError('you must specify at least one command for the container')
    pod = _pod(session, args[0])
    container = valid_container(pod, options['container'] or default_container(pod, quiet=options['quiet']))
    if options['tty'] and not (options['stdin'] and sys.stdin.isatty()):
        options['tty'] = False  # a terminal would echo the input and change line ends
        if options['stdin']:
            warn('Unable to use a TTY - input is not a terminal or the right kind of file')
    meta = pod['metadata']
    params = [('command', a) for a in args[1:]] + [('container', container), ('stdout', 'true')]
    params += [(k, 'true') for k, on in (('stdin', options['stdin']), ('tty', options['tty'])) if on]
    params += [] if options['tty'] else [('stderr', 'true')]
    return asyncio.run(_run(session, PODS.path(meta['namespace'], meta['name'], 'exec'), params, options))


def _pod(session: Session, text: str) -> Obj:
    target = named(session, [text], default_kind='pods')[0]
    obj = session.http.get(target.path)
    if target.known.resource == PODS:
        return obj
    return min(pods_of(session, obj, target.label), key=for_connections)


async def _run(session: Session, path: str, params: list[tuple[str, str]], options: dict[str, Any]) -> int:
    with imports.quickly():
        import aiohttp  # noqa: PLC0415

        from kclient.proxies import proxy_for  # noqa: PLC0415
        from kcore.env import Env  # noqa: PLC0415
        from kcore.network import http  # noqa: PLC0415

    config = session.config
    server = session.http.server
    async with http.session(Env.real(), headers=session.http.headers, raise_for_status=_check_upgrade) as web:
        try:
            connection = web.ws_connect(
                server + path,
                params=params,
                protocols=PROTOCOLS,
                ssl=config.ssl_context() or True,
                max_msg_size=0,
                proxy=proxy_for(server, config.proxy) or None,
                server_hostname=config.server_name or None,
            )
            async with connection as ws:
                with _raw_terminal(options['tty'] and options['stdin']):
                    return await _talk(ws, options)
        except aiohttp.ClientError as e:
            raise Unreachable(f'exec: {e}') from None


async def _check_upgrade(response: aiohttp.ClientResponse) -> None:
    """Raise for a refused upgrade. aiohttp's own error lacks the body, which has the reason."""
    if response.status != 101:
        raise CommandError(f'unable to upgrade connection: {refusal(response.status, await response.read())}')


async def _talk(ws: aiohttp.ClientWebSocketResponse, options: dict[str, Any]) -> int:
    """Relay the command's input and output until the server sends its Status, and return the exit code."""
    feeder = tasks.start_detached('standard input', _feed(ws)) if options['stdin'] else None
    if options['tty'] and sys.stdin.isatty():
        size = shutil.get_terminal_size()
        await ws.send_bytes(bytes([RESIZE]) + json.dumps({'Width': size.columns, 'Height': size.lines}).encode())
    try:
        async for message in ws:
            if not isinstance(message.data, bytes) or not message.data:
                continue
            channel = message.data[0]
            data = message.data[1:]
            if channel == STATUS:
                return _exit_code(json.loads(data))
            if channel in (STDOUT, STDERR):
                out = sys.stdout.buffer if channel == STDOUT else sys.stderr.buffer
                out.write(data)
                out.flush()
    finally:
        await tasks.stop(feeder)
    raise Unreachable('exec: the connection ended without the outcome of the command')


async def _feed(ws: aiohttp.ClientWebSocketResponse) -> None:
    """Send standard input. A daemon thread reads it, so that waiting for a key does not hold up the program's exit."""
    loop = asyncio.get_running_loop()
    chunks: asyncio.Queue[bytes] = asyncio.Queue()
    slots = threading.Semaphore(CHUNKS_WAITING_MAX)

    def read() -> None:
        data = b'-'
        while data:
            slots.acquire()
            data = os.read(sys.stdin.fileno(), CHUNK)
            with contextlib.suppress(RuntimeError):  # the loop has ended: so does this thread
                loop.call_soon_threadsafe(chunks.put_nowait, data)

    threading.Thread(target=read, daemon=True).start()
    while data := await chunks.get():
        await ws.send_bytes(bytes([STDIN]) + data)
        slots.release()
    if ws.protocol == PROTOCOLS[0]:
        await ws.send_bytes(bytes([CLOSE, STDIN]))


@contextlib.contextmanager
def _raw_terminal(wanted: bool) -> Iterator[None]:
    """Put the terminal into raw mode during the block, so that every key goes to the other side as it is."""
    if not wanted or not sys.stdin.isatty():
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    tty.setraw(sys.stdin)
    try:
        yield
    finally:
        termios.tcsetattr(sys.stdin, termios.TCSADRAIN, before)


def _exit_code(status: Obj) -> int:
    if status.get('status') == 'Success':
        return 0
    causes = (status.get('details') or {}).get('causes') or ()
    code = next((c.get('message') for c in causes if c.get('reason') == 'ExitCode'), None)
    if code is None:
        raise CommandError(str(status.get('message') or 'the command could not be run'))
    warn(f'command terminated with exit code {code}')
    return int(code)
