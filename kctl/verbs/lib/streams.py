"""Connects this process to a program in a container, over a WebSocket (v5.channel.k8s.io).

Each message begins with the number of its channel: 0 standard input, 1 output, 2 errors, 3 the final Status, 4 terminal
size, 255 the end of another channel.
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
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from kclient.blocking.errors import CommandError, Unreachable, error_of_response
from kcore import imports, tasks
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kctl.verbs.lib.session import Session, warn

if TYPE_CHECKING:
    import aiohttp

STDIN, STDOUT, STDERR, STATUS, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
PROTOCOLS = ('v5.channel.k8s.io', 'v4.channel.k8s.io')
CHUNK = 262_144
"""About the most bytes of standard input in one message. Each message passes a thread and a queue."""
CHUNKS_WAITING_MAX = 4
"""The most chunks of standard input that may wait to be sent. At the limit, reading pauses."""


def write_output(data: bytes) -> None:
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


def _read_input() -> bytes:
    return os.read(sys.stdin.fileno(), CHUNK)


@dataclass(frozen=True, slots=True)
class Streams:
    """This end of a program's input and output."""

    stdin: bool = False
    tty: bool = False
    read: Callable[[], bytes] = _read_input
    """Returns the next piece of the input, or nothing at its end."""
    write: Callable[[bytes], None] = write_output


def can_use_tty(*, stdin: bool, asked: bool) -> bool:
    """Whether the program gets a terminal. Without one here, it would echo the input and change line ends."""
    if asked and stdin and not sys.stdin.isatty():
        warn('Unable to use a TTY - input is not a terminal or the right kind of file')
    return asked and stdin and sys.stdin.isatty()


def connect(session: Session, pod: Obj, container: str, streams: Streams, command: Sequence[str] = ()) -> int:
    """Run a command in a container, or attach to its main program, and return the exit code.

    Raises CommandError, Unreachable.
    """
    params = [*(('command', word) for word in command), ('container', container), ('stdout', 'true')]
    params += [('stdin', 'true')] if streams.stdin else []
    params += [('tty' if streams.tty else 'stderr', 'true')]
    path = PODS.path(pod['metadata']['namespace'], pod['metadata']['name'], 'exec' if command else 'attach')
    return asyncio.run(_run(session, path, params, streams))


async def _run(session: Session, path: str, params: list[tuple[str, str]], streams: Streams) -> int:
    with imports.quickly():
        import aiohttp  # noqa: PLC0415

        from kclient.proxies import proxy_for  # noqa: PLC0415
        from kcore.env import Env  # noqa: PLC0415
        from kcore.network import http, socks  # noqa: PLC0415

    headers = session.http.headers
    config = session.http.config
    server = session.http.server
    async with http.session(Env.real(), headers=headers, raise_for_status=_check_upgrade) as web:
        assert web.connector is not None
        socks.add_socks(web.connector)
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
                with _raw_terminal(streams.tty):
                    return await _talk(ws, streams)
        except aiohttp.ClientError as e:
            raise Unreachable(f'unable to connect to the container: {http.failure_text(e)}') from None


async def _check_upgrade(response: aiohttp.ClientResponse) -> None:
    """Raise for a refused upgrade. aiohttp's own error lacks the body, which has the reason."""
    if response.status != 101:
        raise CommandError(f'unable to upgrade connection: {error_of_response(response.status, await response.read())}')


async def _talk(ws: aiohttp.ClientWebSocketResponse, streams: Streams) -> int:
    """Relay the command's input and output until the server sends its Status, and return the exit code."""
    feeder = tasks.start_detached('standard input', _feed(ws, streams.read)) if streams.stdin else None
    if streams.tty:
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
            if channel == STDOUT:
                streams.write(data)
            elif channel == STDERR:
                sys.stderr.buffer.write(data)
                sys.stderr.buffer.flush()
    finally:
        await tasks.stop(feeder)
    raise Unreachable('the connection ended without the outcome of the command')


async def _feed(ws: aiohttp.ClientWebSocketResponse, next_piece: Callable[[], bytes]) -> None:
    """Send standard input. A daemon thread reads it, so that waiting for a key does not hold up the program's exit."""
    loop = asyncio.get_running_loop()
    chunks: asyncio.Queue[bytes] = asyncio.Queue()
    slots = threading.Semaphore(CHUNKS_WAITING_MAX)

    def read() -> None:
        data = b'-'
        while data:
            slots.acquire()
            data = next_piece()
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
    if not wanted:
        yield
        return
    before = termios.tcgetattr(sys.stdin)
    tty.setraw(sys.stdin, termios.TCSANOW)  # the default would discard what was typed ahead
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
    return int(code)
