"""The pings of a server's connection: its own, which find a dead client, and those of Go's clients."""

import asyncio

import structlog

from kcore.network.grpc.calls import GrpcServer
from kcore.network.http2.frames import ACK, PING, frame
from kcore.network.http2.streams import Output

log = structlog.get_logger('kcore.grpc')

BDP_PING = bytes([2, 4, 16, 16, 9, 14, 7, 7])
"""The ping with which grpc-go estimates the bandwidth-delay product. Source: internal/transport/bdp_estimator.go."""
BDP_DELAY_S = 0.1
"""How long the answer to that ping is held back at least.

The client pings whenever data arrive and its last ping is answered. With prompt answers, each reply or event would
cost a further round trip. No call waits for the answer. The client sets its windows by the bytes that it gets
meanwhile, so they grow in fewer and larger steps.
"""
BDP_QUIET_DELAY_S = 1.0
"""How long that answer is held back while the client does not have to refill a window, and so needs no larger one."""
_TIMER_S = 0.01
"""Timers may fire this early."""


class Pings:
    """Sends and answers the pings of one connection. It must be closed."""

    def __init__(self, server: GrpcServer, output: Output) -> None:
        self._server = server
        self._output = output
        self._loop = output.loop
        self.heard_at = self._loop.time()
        """When the client last sent anything."""
        self._keepalive: asyncio.TimerHandle | None = None
        self._held: asyncio.TimerHandle | None = None
        self._quiet_since: float | None = None
        """When the held ping arrived; None once the client has refilled a window since."""
        if server.ping_interval_s:
            self._ping_when_silent()

    def answer(self, payload: bytes) -> None:
        if payload == BDP_PING and self._held is None:
            self._held = self._loop.call_later(BDP_QUIET_DELAY_S, self._answer_held)
            self._quiet_since = self._loop.time()
        else:
            self._output.add(frame(PING, ACK, 0, payload))

    def hurry(self) -> None:
        """Answer the held ping after the short delay, because the client has refilled a window."""
        if self._held is not None and self._quiet_since is not None:
            self._held.cancel()
            self._held = self._loop.call_at(self._quiet_since + BDP_DELAY_S, self._answer_held)
            self._quiet_since = None

    def close(self) -> None:
        for timer in (self._keepalive, self._held):
            if timer is not None:
                timer.cancel()

    def _answer_held(self) -> None:
        self._held = None
        self._output.add(frame(PING, ACK, 0, BDP_PING))

    def _ping_when_silent(self) -> None:
        left_s = self.heard_at + self._server.ping_interval_s - self._loop.time()
        if left_s > _TIMER_S:
            self._keepalive = self._loop.call_later(left_s, self._ping_when_silent)
        else:
            self._output.add(frame(PING, 0, 0, bytes(8)))
            self._keepalive = self._loop.call_later(self._server.ping_timeout_s, self._end_if_silent, self.heard_at)

    def _end_if_silent(self, since: float) -> None:
        if self.heard_at > since:
            self._ping_when_silent()
        else:
            log.info('connection was closed', why='the client has not answered a ping')
            self._output.transport.abort()
