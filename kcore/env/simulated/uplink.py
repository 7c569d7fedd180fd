"""A simulated host's link to the network, with a bandwidth, a latency and a queue for each connection.

Connections take turns, one segment each, as TCP's flows come to share a link. A segment that is lost arrives a few
round trips late, and holds up those behind it.
"""

import asyncio
import random
from collections import deque
from collections.abc import Callable
from contextvars import Context

SEGMENT_BYTES = 16 << 10
"""The size of a TLS record, which a program can read only as a whole."""
RESEND_ROUND_TRIPS = 1.5


class Uplink:
    """What one host sends through. Its figures may change at any time."""

    def __init__(self, rng: random.Random) -> None:
        self.bits_per_s = 10e9
        self.latency_s = 0.0001
        """The delay in one direction."""
        self.loss = 0.0
        """The share of the segments that have to be sent again."""
        self.sent_bytes = 0
        self._rng = rng
        self._turns: dict[Flow, None] = {}
        """The flows that have something to send, in the order of their turns."""
        self._free_at = 0.0
        self._timer: asyncio.TimerHandle | None = None

    def enqueue(self, flow: Flow) -> None:
        """Give a flow turns until it has sent everything, or is blocked."""
        self._turns[flow] = None
        if self._timer is None:
            self._send()

    def _send(self) -> None:
        loop = asyncio.get_running_loop()
        while self._turns and self._free_at <= loop.time():
            flow = next(iter(self._turns))
            del self._turns[flow]
            if flow.unsent and not flow.is_blocked():
                self._transmit(flow, loop.time())
            if flow.unsent and not flow.is_blocked():
                self._turns[flow] = None
        # A context of its own belongs to no host, so the link goes on while the process is paused.
        self._timer = loop.call_at(self._free_at, self._freed, context=Context()) if self._turns else None

    def _freed(self) -> None:
        self._free_at = 0.0  # a timer may fire slightly early
        self._send()

    def _transmit(self, flow: Flow, now: float) -> None:
        size = len(flow.unsent[0] or b'')
        self.sent_bytes += size
        self._free_at = now + 8 * size / self.bits_per_s
        arrival = self._free_at + self.latency_s
        if self.loss and self._rng.random() < self.loss:
            arrival += RESEND_ROUND_TRIPS * 2 * self.latency_s
        flow.launch(arrival)


class Flow:
    """One direction of one connection. Its segments arrive in order, and None is the end of the stream."""

    def __init__(
        self, uplink: Uplink, *, arrived: Callable[[bytes | None], None], is_blocked: Callable[[], bool]
    ) -> None:
        self._uplink = uplink
        self._arrived = arrived
        self.is_blocked = is_blocked
        self.unsent: deque[bytes | None] = deque()
        self._flying: deque[bytes | None] = deque()
        self._last_arrival = 0.0

    def write(self, data: bytes | None) -> None:
        """Queue bytes, or the end of the stream, until `resume`."""
        if data is None:
            self.unsent.append(None)
            return
        if self.unsent:  # small writes that wait share a segment
            data = (self.unsent.pop() or b'') + data
        self.unsent.extend(data[at : at + SEGMENT_BYTES] for at in range(0, len(data), SEGMENT_BYTES))

    def resume(self) -> None:
        if self.unsent:
            self._uplink.enqueue(self)

    def launch(self, arrival: float) -> None:
        """Put the oldest segment on the wire."""
        self._flying.append(self.unsent.popleft())
        self._last_arrival = max(self._last_arrival, arrival)
        asyncio.get_running_loop().call_at(self._last_arrival, self._land, context=Context())

    def _land(self) -> None:
        self._arrived(self._flying.popleft())
