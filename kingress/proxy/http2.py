"""What both sides of HTTP/2 share: the passage of messages between an exchange and a stream."""

from abc import ABC, abstractmethod
from collections.abc import Container, Iterable, Sequence

from kcore.network.http2.frames import Code, StreamViolation
from kcore.network.http2.streams import IGNORING_RECEIVER, Stream
from kingress.proxy.peers import NOT_FROM_CLIENTS
from kingress.routing.messages import UNKNOWN_LENGTH, Header, Message, fields_of, lines_of

CREDITS = 1_000
"""The limits on small frames and pings. They are ample, because the applications decide how many are sent."""
Grown = dict['Passage', None]
"""The streams of a connection that have received data and have not passed it on yet."""


def split(fields: Iterable[Header], apart: Container[bytes]) -> tuple[bytes, dict[bytes, bytes]]:
    """Split HTTP/2 fields into header lines to forward, and the joined values of the rest. Raises StreamViolation."""
    kept = []
    special = {}
    for field in fields:
        name, value = field
        if value.strip() != value:
            raise StreamViolation('a header begins or ends with a space')
        if name not in apart:
            kept.append(field)
        elif name not in special:
            special[name] = value
        elif name == b'cookie':  # RFC 9113, section 8.2.3
            special[name] += b'; ' + value
        elif special[name] != value:
            special[name] += b',' + value
    return lines_of(kept), special


def deliver(grown: Grown) -> None:
    """Forward the data of a batch of frames, so that a short message leaves whole, and a reset one not at all."""
    passages = [*grown]
    grown.clear()
    for passage in passages:
        if not passage.is_over:
            passage.deliver()


class Passage(ABC):
    """Joins an HTTP/2 stream to an exchange, as its client's or its backend's side."""

    def __init__(self, stream: Stream, grown: Grown, incoming: Message) -> None:
        self._stream = stream
        self._grown = grown
        self.incoming = incoming
        self._unsent = 0
        """The number of bytes that were waiting for the peer when they were last counted."""
        self._ended = self.is_over = False
        stream.receiver = self

    @abstractmethod
    def deliver(self) -> None:
        """Pass on the new part of `incoming`."""

    @abstractmethod
    def on_lost(self) -> None: ...

    @abstractmethod
    def _on_full(self, full: bool) -> None: ...

    @abstractmethod
    def _on_sent(self) -> None:
        """Called when the whole outgoing message has left."""

    def on_data(self, data: bytes) -> None:
        self.incoming.body += data
        self._grown[self] = None

    def on_end(self, trailers: Sequence[Header]) -> None:
        if trailers:
            self.incoming.trailers = lines_of(field for field in trailers if field[0] not in NOT_FROM_CLIENTS)
        self.incoming.ended = True
        self._grown[self] = None

    def _begin(self, fields: list[Header], message: Message) -> None:
        fields += fields_of(message.headers)
        if message.length != UNKNOWN_LENGTH:
            fields.append((b'content-length', b'%d' % message.length))
        empty = message.ended and not message.body and not message.trailers
        self._stream.begin(fields, end=empty)
        if empty:
            self._on_sent()
        else:
            self.send(message)

    def send(self, message: Message) -> None:
        stream = self._stream
        if message.ended:
            stream.end(message.body, fields_of(message.trailers) if message.trailers else ())
            self._ended = True
        else:
            stream.send(message.body)
        if stream.unsent:
            self._unsent = stream.unsent
            stream.on_drained = self._on_drained
            self._on_full(True)
        elif self._ended:
            self._on_sent()

    def _on_drained(self) -> None:
        self._unsent = 0
        self._stream.on_drained = None
        self._on_full(False)
        if self._ended:
            self._on_sent()

    def tick(self) -> None:
        """Restart the exchange's timeout if the peer has taken some of the waiting bytes."""
        if 0 < self._stream.unsent < self._unsent:
            self._unsent = self._stream.unsent
            self._on_full(True)

    def throttle(self, on: bool) -> None:
        self._stream.throttle(on=on)

    def abort(self, code: Code = Code.CANCEL) -> None:
        self.is_over = True
        self._stream.receiver = IGNORING_RECEIVER
        self._stream.reset(code)
