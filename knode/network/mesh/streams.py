"""A TCP connection or a UDP flow over a link. Both agents use the same class for their end."""

from collections.abc import Callable
from typing import ClassVar

from knode.network.mesh.frames import WINDOW_BYTES, BadFrame, Kind
from knode.network.mesh.link import Link
from knode.network.proxy.end import End
from knode.network.proxy.work import CHUNK_BYTES


class _End:
    def __init__(self, link: Link, number: int) -> None:
        self._link = link
        self._number = number
        link.streams[number] = self

    def receive(self, kind: int, payload: bytes) -> None:
        raise NotImplementedError

    def close(self) -> None:
        """Reset the other end."""
        if self._leave():
            self._send(Kind.RESET)

    def _leave(self) -> bool:
        return self._link.streams.pop(self._number, None) is not None

    def _send(self, kind: Kind, payload: bytes = b'') -> None:
        self._link.send(kind, self._number, payload)


class Stream(_End):
    """The `End` of a relayed connection that leads over a link. What arrives before `start` is kept."""

    writes_per_turn: ClassVar[int] = 1
    """The link sends a turn's frames together. With more, the other agent would wait for them, and be idle."""

    def __init__(self, link: Link, number: int) -> None:
        super().__init__(link, number)
        self.on_answer: Callable[[bool], None] | None = None
        """Called once, when the other agent has connected to its pod or failed to."""
        self._credit = WINDOW_BYTES
        self.room = CHUNK_BYTES
        self._uncredited = 0
        """Received bytes for which no credit has been sent yet."""
        self._early = bytearray()
        self._is_started = self._has_received_end = self._has_sent_end = self._was_reset = False
        self._on_closed: Callable[[], None] | None = None

    @property
    def held_bytes(self) -> int:
        return 0

    def join(self, other: End, on_closed: Callable[[], None]) -> None:
        self._other = other
        self._on_closed = on_closed

    def start(self) -> None:
        self._is_started = True
        if self._early:
            self._deliver(bytes(self._early))
            self._early.clear()
        if self._has_received_end:
            self._deliver_end()
        if self._was_reset:
            self._deliver_reset()

    def write(self, data: memoryview | bytes) -> None:
        self._send(Kind.DATA, bytes(data))
        self._add_credit(-len(data))

    def write_end(self) -> None:
        self._send(Kind.END)
        self._has_sent_end = True
        if self._has_received_end and self._is_started:
            self._finish()

    def reset(self) -> None:
        self.abort()  # the link keeps the order, and the other agent delivers what came before

    def resume(self) -> None:
        delivered = self._uncredited - self._other.held_bytes
        if delivered >= WINDOW_BYTES // 4 and not self._has_received_end:
            self._uncredited -= delivered
            self._send(Kind.CREDIT, delivered.to_bytes(4))

    def abort(self) -> None:
        self.close()
        self._finish()

    def receive(self, kind: int, payload: bytes) -> None:
        if kind == Kind.CREDIT:
            self._on_credit(int.from_bytes(payload[:4]))
        elif kind == Kind.OPENED:
            self._answer(opened=True)
        elif kind == Kind.RESET:
            self._leave()
            self._was_reset = True
            if self._is_started:
                self._deliver_reset()
            self._answer(opened=False)
        elif kind in (Kind.DATA, Kind.END) and self._has_received_end:
            raise BadFrame('a stream goes on after its end')
        elif kind == Kind.DATA:
            self._on_data(payload)
        elif kind == Kind.END:
            self._has_received_end = True
            if self._is_started:
                self._deliver_end()

    def _on_data(self, data: bytes) -> None:
        self._uncredited += len(data)
        if self._uncredited > WINDOW_BYTES:
            raise BadFrame(f'a stream exceeds its window of {WINDOW_BYTES} bytes')
        if self._is_started:
            self._deliver(data)
        else:
            self._early += data

    def _deliver(self, data: bytes) -> None:
        self._other.write(data)
        self.resume()

    def _deliver_end(self) -> None:
        self._other.write_end()
        if self._has_sent_end:
            self._finish()

    def _deliver_reset(self) -> None:
        self._finish()
        self._other.reset()

    def _on_credit(self, credit: int) -> None:
        was_full = not self.room
        self._add_credit(credit)
        if was_full:
            self._other.resume()

    def _add_credit(self, credit: int) -> None:
        self._credit += credit
        self.room = min(self._credit, CHUNK_BYTES)

    def _answer(self, *, opened: bool) -> None:
        answer = self.on_answer
        self.on_answer = None
        if answer is not None:
            answer(opened)

    def _finish(self) -> None:
        self._leave()
        on_closed = self._on_closed
        self._on_closed = None
        if on_closed is not None:
            on_closed()


class Channel(_End):
    """Carries the datagrams of one UDP flow over a link. They are dropped while the link is congested."""

    def __init__(
        self, link: Link, number: int, received: Callable[[memoryview], None], refused: Callable[[], None]
    ) -> None:
        super().__init__(link, number)
        self._received = received
        self._refused = refused

    def send(self, data: memoryview) -> None:
        if not self._link.congested:
            self._send(Kind.DATA, bytes(data))

    def receive(self, kind: int, payload: bytes) -> None:
        if kind == Kind.DATA:
            self._received(memoryview(payload))
        elif kind == Kind.RESET:
            self._leave()
            self._refused()
