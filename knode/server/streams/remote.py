"""One command's streams on their way to a client, whatever carries them: WebSocket messages or SPDY streams.

Bytes move between descriptors and the carrier with back-pressure on both sides: a descriptor is read when the carrier
took the bytes before, and the carrier when the descriptor did.
A command outlives its client: it gets the input that has arrived and then its end, and its output is discarded.
Source: apimachinery pkg/util/remotecommand.
"""

import asyncio
import contextlib
import os
from abc import ABC, abstractmethod
from collections.abc import Sequence, Set
from typing import Any

import orjson
from aiohttp import web

from kcore.tasks import start_detached, stop
from knode.server.streams import fds
from knode.server.streams.stalls import Stalls

STDIN, STDOUT, STDERR, ERROR, RESIZE = 0, 1, 2, 3, 4
"""Channel numbers of the WebSocket protocols, and the names of the streams here."""
OUTPUTS = {'stdout': STDOUT, 'stderr': STDERR}
DRAIN_S = 2.0
"""How long output may still arrive after a detach, or on a terminal that a background process keeps open."""
DISCARDED_BYTES_PER_S = 16 << 20
"""The rate limit for output without a client. An abandoned `yes` would otherwise keep the agent busy."""
LINGER_S = 600.0
"""How long a client may take to read the rest and close. Closing first could lose what is still in buffers."""


def exit_status(code: int) -> dict[str, Any]:
    """The Status that reports a command's exit code on the error stream."""
    if code == 0:
        return {'metadata': {}, 'status': 'Success'}
    return {
        'metadata': {},
        'status': 'Failure',
        'message': f'command terminated with non-zero exit code: command terminated with exit code {code}',
        'reason': 'NonZeroExitCode',
        'details': {'causes': [{'reason': 'ExitCode', 'message': str(code)}]},
    }


def failure(cause: str) -> dict[str, Any]:
    """The Status that reports why a command did not run. Clients read `details.causes` of every failure."""
    return {
        'metadata': {},
        'status': 'Failure',
        'message': f'Internal error occurred: {cause}',
        'reason': 'InternalError',
        'details': {'causes': [{'message': cause}]},
        'code': 500,
    }


async def _discard(fd: int) -> None:
    """Read output that has no client, so that its writer neither blocks nor gets SIGPIPE."""
    while data := await fds.read(fd):  # noqa: ASYNC110 — the sleep is a rate limit
        await asyncio.sleep(len(data) / DISCARDED_BYTES_PER_S)


class RemoteStreams(ABC):
    """Carries a command's streams to and from a client. It owns the descriptors that it is given, and closes them."""

    def __init__(self, wants: Set[str]) -> None:
        """wants: those of stdin, stdout, stderr and tty that the client has asked for."""
        self.wants = wants
        self._wanted_outputs = {stream for name, stream in OUTPUTS.items() if name in wants}
        self._stalls = Stalls()
        self._stdin = -1
        self._terminal = -1
        self._outputs: list[asyncio.Task[None]] = []
        self._input: asyncio.Task[None] | None = None
        self._watching: asyncio.Task[None] | None = None
        self.left = asyncio.Event()
        """Set when the client is gone."""
        self.input_ended = asyncio.Event()
        """The command's input has been closed on this side."""
        self._sending = 0
        """The number of outputs that wait for the client to take their bytes."""

    # — the carrier —

    @property
    @abstractmethod
    def response(self) -> web.StreamResponse:
        """The HTTP response that the request's handler returns once the streams have ended."""

    @abstractmethod
    async def open(self, request: web.Request) -> None:
        """Do the handshake with the client.

        Raises NodeError if it is refused, and ConnectionError if the client left.
        """

    @abstractmethod
    async def _write(self, stream: int, data: bytes) -> None:
        """Send output to the client on this stream. Raises ConnectionError."""

    @abstractmethod
    async def _end(self, stream: int) -> None:
        """Tell the client that this stream has no more output. Raises ConnectionError."""

    @abstractmethod
    async def _take_all(self) -> None:
        """Pass the client's messages to `_feed`, `_resize` and `_end_input` until the client is gone."""

    @abstractmethod
    async def _ping(self) -> None:
        """Send a ping. Raises ConnectionError."""

    @abstractmethod
    async def _finish(self, outcome: dict[str, Any]) -> None:
        """Report the outcome; the carrier closes afterwards. Raises ConnectionError."""

    @abstractmethod
    async def _close(self) -> None: ...

    # — the descriptors —

    def carry(self, *, stdin: int, outputs: Sequence[tuple[int, int]], terminal: int) -> None:
        """Start moving bytes. outputs: (stream, descriptor); -1 stands for no descriptor."""
        self._stdin = stdin
        self._terminal = terminal
        for fd in (stdin, *(fd for _, fd in outputs)):
            if fd >= 0:
                os.set_blocking(fd, False)
        self._outputs = [start_detached(f'output {s}', self._send(s, fd)) for s, fd in outputs]
        self._input = start_detached('input', self._receive())
        self._watching = start_detached('connection', self._watch())

    async def _send(self, stream: int, fd: int) -> None:
        try:
            if stream in self._wanted_outputs:
                with contextlib.suppress(ConnectionError):  # `_receive` notices that too, after the remaining input
                    await self._send_all(stream, fd)
            await _discard(fd)
        finally:
            os.close(fd)

    async def _send_all(self, stream: int, fd: int) -> None:
        while (data := await fds.read(fd)) and stream in self._wanted_outputs:
            self._sending += 1
            try:
                await self._write(stream, data)
            finally:
                self._sending -= 1
        await self._end(stream)

    async def _receive(self) -> None:
        try:
            await self._take_all()
        finally:
            self.left.set()
            self.close_stdin()
        await self._close()

    async def _watch(self) -> None:
        """Notice that the client is gone, even while `_receive` is blocked by a command that takes no input."""
        await self._stalls.until_lost(self._ping)
        self.left.set()

    async def _feed(self, data: bytes) -> None:
        if self._stdin >= 0 and data and not await self._stalls.watch(fds.write(self._stdin, data)):
            self.close_stdin()

    def _resize(self, data: bytes) -> None:
        if self._terminal >= 0:
            with contextlib.suppress(orjson.JSONDecodeError, KeyError, TypeError, ValueError, OSError):
                size = orjson.loads(data)
                fds.resize(self._terminal, int(size['Width']), int(size['Height']))

    def _end_input(self) -> None:
        """End the input. As with containerd, a program on a terminal notices nothing, and its output is cut off."""
        if self._terminal >= 0 and self._stdin >= 0:
            self._wanted_outputs.clear()
        self.close_stdin()

    def close_stdin(self) -> None:
        fd = self._stdin
        self._stdin = -1
        if fd >= 0:
            os.close(fd)
            self.input_ended.set()

    async def outputs_ended(self) -> None:
        if self._outputs:
            await asyncio.wait(self._outputs)

    async def detach(self) -> None:
        """Stop sending the output of a container that keeps running, after a moment for its answer."""
        await asyncio.wait(self._outputs, timeout=0 if self.left.is_set() else DRAIN_S)
        await stop(*self._outputs)

    async def finish(self, outcome: dict[str, Any]) -> None:
        """Send the last output, however slowly the client reads it. Then report the outcome and close."""
        if self._input is None:  # nothing was started, but the client's close must still be read
            self.carry(stdin=-1, outputs=(), terminal=-1)
        while self._outputs:
            await asyncio.wait(self._outputs, timeout=DRAIN_S)
            if not self._sending or self.left.is_set():
                break
        with contextlib.suppress(ConnectionError):
            await self._finish(outcome)
        await self.release()
        await self._close()

    async def release(self) -> None:
        """Stop moving bytes, and close the descriptors."""
        await stop(*self._outputs, self._input, self._watching)
        self.close_stdin()
        if self._terminal >= 0:
            os.close(self._terminal)
