"""Connects this process to a program in a container, over a WebSocket (v5.channel.k8s.io).

Each message begins with the number of its channel: 0 standard input, 1 output, 2 errors, 3 the final Status, 4 terminal
size, 255 the end of another channel.
"""

import contextlib
import json
import os
import sys
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from kclient.blocking.errors import CommandError, Unreachable
from kclient.blocking.websocket import WebSocket
from kclient.errors import ApiError
from kcore.meta.gvk import PODS
from kcore.meta.objects import Obj
from kctl.verbs.lib.raw_terminal import Terminal, raw_terminal
from kctl.verbs.lib.session import Session, warn

STDIN, STDOUT, STDERR, STATUS, RESIZE, CLOSE = 0, 1, 2, 3, 4, 255
PROTOCOLS = ('v5.channel.k8s.io', 'v4.channel.k8s.io')
CHUNK = 262_144
"""About the most bytes of standard input in one message."""


def write_output(data: bytes) -> None:
    sys.stdout.buffer.write(data)
    sys.stdout.buffer.flush()


class Streams(NamedTuple):
    """This end of a program's input and output."""

    stdin: bool = False
    tty: bool = False
    read: Callable[[], bytes] | None = None
    """In place of standard input: returns the next piece at once, or nothing at the end."""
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
    with running(session, pod, container, streams, command) as program:
        for data in program.output():
            streams.write(data)
    return program.code


class Program:
    """A program in a container. It gets its input only while its output is read."""

    def __init__(self, connection: WebSocket, streams: Streams, terminal: Terminal | None) -> None:
        self.code = 0
        """The exit code, once the output has ended."""
        self._connection = connection
        self._terminal = terminal
        self._read = streams.read
        self._has_input = streams.stdin

    def output(self) -> Iterator[bytes]:
        """Yield the standard output until the server sends its Status. Raises CommandError, Unreachable."""
        while self._connection.is_open:
            self._feed_or_wait()
            for message in filter(None, self._connection.arrived()):
                channel = message[0]
                data = message[1:]
                if channel == STATUS:
                    self.code = _exit_code(json.loads(data))
                    return
                if channel == STDOUT:
                    yield data
                elif channel == STDERR:
                    sys.stderr.buffer.write(data)
                    sys.stderr.buffer.flush()
        raise Unreachable('the connection ended without the outcome of the command')

    def _feed_or_wait(self) -> None:
        wants_input = self._has_input and self._connection.can_send
        if wants_input and self._read:
            self._feed(self._read())
            return
        keyboard = [sys.stdin.fileno()] if wants_input else []
        readable = self._connection.wait(*([self._terminal.resized] if self._terminal else []), *keyboard)
        if self._terminal and self._terminal.resized in readable:
            columns, lines = self._terminal.take_size()
            self._connection.send(bytes([RESIZE]) + json.dumps({'Width': columns, 'Height': lines}).encode())
        if keyboard and keyboard[0] in readable:
            self._feed(os.read(keyboard[0], CHUNK))

    def _feed(self, data: bytes) -> None:
        self._has_input = bool(data)
        if data:
            self._connection.send(bytes([STDIN]) + data)
        elif self._connection.protocol == PROTOCOLS[0]:
            self._connection.send(bytes([CLOSE, STDIN]))


@contextlib.contextmanager
def running(session: Session, pod: Obj, container: str, streams: Streams, command: Sequence[str]) -> Iterator[Program]:
    """Like `connect`, for a caller that reads the output itself."""
    params = {'command': list(command), 'container': container, 'stdout': True, 'stdin': streams.stdin}
    params['tty' if streams.tty else 'stderr'] = True
    path = PODS.path(pod['metadata']['namespace'], pod['metadata']['name'], 'exec' if command else 'attach')
    try:
        connection = WebSocket(session.http, path, params, PROTOCOLS)
    except ApiError as e:
        raise CommandError(f'unable to upgrade connection: {e}') from None
    except Unreachable as e:
        raise Unreachable(f'unable to connect to the container: {e}') from None
    with contextlib.closing(connection), raw_terminal() if streams.tty else contextlib.nullcontext() as terminal:
        yield Program(connection, streams, terminal)


def _exit_code(status: Obj) -> int:
    if status.get('status') == 'Success':
        return 0
    causes = (status.get('details') or {}).get('causes') or ()
    code = next((c.get('message') for c in causes if c.get('reason') == 'ExitCode'), None)
    if code is None:
        raise CommandError(str(status.get('message') or 'the command could not be run'))
    return int(code)
