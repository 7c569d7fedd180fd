"""The client's end of one connection: the hello, then frames, batched per event-loop iteration."""

import asyncio
import math
from collections import deque
from collections.abc import Callable
from typing import Any, cast

from kcore.network.tls import lost
from kstore.errors import ProtocolError, from_wire
from kstore.wire import FrameReader, Hello, Op, Role, Stream, frame, pack, unpack

ROUND_TRIP_S_MAX = 0.5
"""The longest round trip that is put down to the link, and not to a busy member."""
_FIRST_QUESTION = 1 << 60
"""The request id of a link's own first question. The client's calls count from 1."""
_FIRST_NOTE = int(Stream.RECEIVING)


class ClientLink(asyncio.Protocol):
    """Decodes frames and passes each message to `on_message`, apart from those about the connection itself."""

    def __init__(self, on_message: Callable[[list[Any]], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._on_message = on_message
        self._reader = FrameReader()
        self._out: list[bytes] = []
        self._transport: asyncio.Transport | None = None
        self.received_at = self._loop.time()
        """Loop time of the last bytes from the server."""
        self.answered = True
        """Whether the server has sent anything since the connector last began to expect an answer."""
        self.ready: asyncio.Future[Hello] = self._loop.create_future()
        self.lost: asyncio.Future[None] = self._loop.create_future()
        self.error = ''
        """Why the connection was given up, if we did it."""
        self.was_hung_up_on = False
        """Whether the other side has closed the connection before its hello."""
        self._round_trips_s: deque[float] = deque(maxlen=2)
        """How long the member took for the last answers to the hello or to a question."""
        self.transfer_at = -math.inf
        """Loop time at which a large frame was last on its way, in either direction."""
        self.hindrance = ''
        """Why the member cannot follow the store, as it said last; empty if it can."""
        self.on_hindrance: Callable[[str], None] = lambda why: None
        self._greeted_at = 0.0
        self._question = _FIRST_QUESTION
        self._questions: dict[int, asyncio.Future[list[Any] | None]] = {}

    @property
    def up(self) -> bool:
        return self._transport is not None and not self._transport.is_closing() and self.ready.done()

    @property
    def round_trip_s(self) -> float:
        return min([ROUND_TRIP_S_MAX, *self._round_trips_s])

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self._transport.set_write_buffer_limits(high=0)  # uvloop then writes at once, not after another poll
        self._greeted_at = self._loop.time()
        self._transport.write(Hello(Role.CLIENT, 0, 0).encode())

    def data_received(self, data: bytes) -> None:
        self.received_at = self._loop.time()
        self.answered = True
        try:
            payloads = self._reader.feed(data)
            if not payloads:
                self.transfer_at = self.received_at
            for payload in payloads:
                if not self.ready.done():
                    self._round_trips_s.append(self.received_at - self._greeted_at)
                    self.ready.set_result(Hello.decode(payload))
                    continue
                message = unpack(payload)
                number = message[0]
                if not number and message[1] >= _FIRST_NOTE:
                    self._on_note(message)
                elif number >= _FIRST_QUESTION:
                    self._answer(number, message)
                else:
                    self._on_message(message)
        except ProtocolError as e:
            self.error = str(e)
            self.close()

    def _on_note(self, message: list[Any]) -> None:
        if message[1] == Stream.RECEIVING:
            self.transfer_at = self.received_at
        elif message[1] == Stream.HINDRANCE:
            self.hindrance = message[3]
            self.on_hindrance(self.hindrance)

    def _answer(self, number: int, reply: list[Any] | None) -> None:
        question = self._questions.get(number)
        if question is not None and not question.done():
            question.set_result(reply)

    async def ask(self, op: Op, timeout_s: float) -> Any:
        """Make a request of this very member, once. Raises StoreError, ConnectionError, TimeoutError."""
        if not self.up:
            raise ConnectionError('the connection is closed')
        number = self._question = self._question + 1
        question = self._questions[number] = self._loop.create_future()
        asked_at = self._loop.time()
        try:
            self.send(frame(pack((number, int(op)))), alone=True)
            async with asyncio.timeout(timeout_s):
                reply = await question
        finally:
            del self._questions[number]
        if reply is None:
            raise ConnectionError('the connection was closed before the answer')
        self._round_trips_s.append(self._loop.time() - asked_at)
        _, code, body = reply
        if code:
            raise from_wire(code, body)
        return body

    def connection_lost(self, exc: Exception | None) -> None:
        transport = self._transport
        self._transport = None
        if not self.ready.done():
            self.was_hung_up_on = not self.error
            failure = ConnectionError(self.error or str(exc or '') or 'connection closed before the hello')
            failure.__cause__ = lost(transport, exc)
            self.ready.set_exception(failure)
            self.ready.exception()  # the connector may have stopped waiting, and asyncio would log it
        for number in self._questions:
            self._answer(number, None)
        if not self.lost.done():
            self.lost.set_result(None)

    def send(self, data: bytes, *, alone: bool = False) -> None:
        """Send a frame. alone: no other request is in flight, so write it now instead of batching."""
        out = self._out
        if alone and not out and self._transport is not None:
            self._transport.write(data)
            return
        if not out:
            self._loop.call_soon(self._flush)
        out.append(data)

    def close(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def _flush(self) -> None:
        out = self._out
        self._out = []
        if self._transport is not None:
            self._transport.write(out[0] if len(out) == 1 else b''.join(out))
