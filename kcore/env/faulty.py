"""The real network and disk, with faults that can be set while a process runs. They need no privileges.

No fault loses or changes a byte. What is sent over a cut wire waits until it is healed, as it does in TCP.
The faults of a connection are applied at one of its ends, usually that which has dialled, in both directions.
"""

import asyncio
import math
import ssl
import time
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, cast

from kcore.env.disk import RealAppendFile, RealDisk
from kcore.env.net import ProtocolFactory, RealNetwork, pool_options

if TYPE_CHECKING:
    from aiohttp import BaseConnector

TICK_S = 0.002
"""The interval at which a slow wire delivers. A large message arrives in many pieces, as on a real link."""


class WireQuality(NamedTuple):
    """How well a wire carries bytes."""

    is_cut: bool = False
    delay_s: float = 0.0
    bits_per_s: float = math.inf


SOUND = WireQuality()


class _Flow:
    """What is on its way in one direction of one connection: bytes, and at last a call that ends the connection."""

    def __init__(self, receive: Callable[[bytes], None]) -> None:
        self._receive = receive
        self.queue: deque[tuple[float, memoryview | Callable[[], None]]] = deque()
        """Each item with the time at which it was sent."""
        self.size = 0

    def has_item_from(self, sent_by: float) -> bool:
        return bool(self.queue) and self.queue[0][0] <= sent_by

    def deliver(self, sent_by: float, budget: float) -> None:
        """Deliver up to `budget` bytes of what was sent by the given time."""
        while budget > 0 and self.has_item_from(sent_by):
            sent, item = self.queue.popleft()
            if callable(item):
                item()
                continue
            count = math.ceil(min(len(item), budget))
            if count < len(item):
                self.queue.appendleft((sent, item[count:]))
            budget -= count
            self.size -= count
            self._receive(bytes(item[:count]))


class Wire:
    """One direction between two processes. Their connections share its bandwidth evenly."""

    def __init__(self) -> None:
        self.quality = SOUND
        self.is_clear = True
        """Whether bytes may bypass the wire, because it is sound and empty."""
        self._uncut = asyncio.Event()
        self._uncut.set()
        self._flows: list[_Flow] = []
        self._is_ticking = False

    def set(self, quality: WireQuality) -> None:
        """Change the quality, also for the bytes that are on their way."""
        self.quality = quality
        if quality.is_cut:
            self._uncut.clear()
        else:
            self._uncut.set()
        self._schedule()

    async def until_uncut(self) -> None:
        await self._uncut.wait()

    def send(self, flow: _Flow, item: bytes | Callable[[], None]) -> None:
        """Queue bytes, or a call that is made once all earlier bytes have arrived."""
        now = asyncio.get_running_loop().time()
        if callable(item):
            flow.queue.append((now, item))
        else:
            flow.queue.append((now, memoryview(bytes(item))))
            flow.size += len(item)
        if flow not in self._flows:
            self._flows.append(flow)
        self._schedule()

    def _schedule(self) -> None:
        self.is_clear = self.quality == SOUND and not self._flows
        if self._flows and not self.quality.is_cut and not self._is_ticking:
            loop = asyncio.get_running_loop()
            loop.call_later(TICK_S, self._tick, loop.time())
            self._is_ticking = True

    def _tick(self, since: float) -> None:
        now = asyncio.get_running_loop().time()
        sent_by = now - self.quality.delay_s
        budget = self.quality.bits_per_s / 8 * max(now - since, TICK_S)
        due = [flow for flow in self._flows if flow.has_item_from(sent_by) and not self.quality.is_cut]
        try:
            for flow in due:
                flow.deliver(sent_by, budget / len(due))
        finally:  # an error of one receiver must not stop the wire
            self._flows = [flow for flow in self._flows if flow.queue]
            self._is_ticking = False
            self._schedule()


class FaultyLink(NamedTuple):
    """The two wires between this process and another."""

    outgoing: Wire
    incoming: Wire


class LinkedConnection(asyncio.Protocol):
    """A connection over a link. It is the protocol of the real transport, and the transport of the real protocol."""

    _transport: asyncio.Transport

    def __init__(self, protocol: asyncio.Protocol, link: FaultyLink) -> None:
        self.protocol = protocol
        self._outgoing, self._incoming = link
        self._sent = _Flow(self._write_now)
        self._received = _Flow(self._receive_now)
        self._is_connected = True
        """Whether the real transport still takes bytes."""
        self._has_hung_up = False
        """Whether the protocol has called `close` or `abort`."""
        self._has_ended = False
        """Whether the protocol has been told of the end. Across a faulty link, the two ends learn of it apart."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        self.get_extra_info = self._transport.get_extra_info
        self.set_write_buffer_limits = self._transport.set_write_buffer_limits
        self.pause_reading = self._transport.pause_reading
        self.resume_reading = self._transport.resume_reading
        self.protocol.connection_made(cast(asyncio.Transport, self))

    def data_received(self, data: bytes) -> None:
        if self._incoming.is_clear:
            self._receive_now(data)
        else:
            self._incoming.send(self._received, data)

    def eof_received(self) -> None:
        if self._incoming.is_clear:
            self._eof_now()
        else:
            self._incoming.send(self._received, self._eof_now)

    def connection_lost(self, exc: Exception | None) -> None:
        self._is_connected = False
        if self._incoming.is_clear:
            self._end(exc)
        else:
            self._incoming.send(self._received, partial(self._end, exc))

    def pause_writing(self) -> None:
        self.protocol.pause_writing()

    def resume_writing(self) -> None:
        self.protocol.resume_writing()

    def write(self, data: bytes) -> None:
        if not self._outgoing.is_clear:
            self._outgoing.send(self._sent, data)
        elif self._is_connected:
            self._transport.write(data)

    def writelines(self, pieces: Iterable[bytes]) -> None:
        self.write(b''.join(pieces))

    def get_write_buffer_size(self) -> int:
        return self._sent.size + (self._transport.get_write_buffer_size() if self._is_connected else 0)

    def is_closing(self) -> bool:
        return self._has_hung_up or self._has_ended or (self._incoming.is_clear and self._transport.is_closing())

    def close(self) -> None:
        self._hang_up(self._transport.close)

    def abort(self) -> None:
        self._sent.queue.clear()
        self._sent.size = 0
        self._hang_up(self._transport.abort)

    def _hang_up(self, close: Callable[[], None]) -> None:
        self._has_hung_up = True
        if self._outgoing.is_clear and self._incoming.is_clear:
            close()
        else:
            self._outgoing.send(self._sent, close)
            asyncio.get_running_loop().call_soon(self._end, None)

    def _write_now(self, data: bytes) -> None:
        if self._is_connected and not self._transport.is_closing():
            self._transport.write(data)

    def _receive_now(self, data: bytes) -> None:
        if not self._has_ended:
            self.protocol.data_received(data)

    def _eof_now(self) -> None:
        if not self._has_ended:
            self.protocol.eof_received()

    def _end(self, error: Exception | None) -> None:
        if not self._has_ended:
            self._has_ended = True
            self.protocol.connection_lost(error)


class FaultyNetwork(RealNetwork):
    """A network on which the connections to some addresses go over links."""

    def __init__(self, links: Mapping[tuple[str, int], FaultyLink]) -> None:
        self._links = links

    async def connect(
        self, factory: ProtocolFactory, host: str, port: int, *, tls: ssl.SSLContext | None = None
    ) -> tuple[asyncio.Transport, asyncio.Protocol]:
        link = self._links.get((host, port))
        if link is None:
            return await super().connect(factory, host, port, tls=tls)
        await self.until_dialled(host, port, has_tls=tls is not None)
        _, connection = await super().connect(lambda: LinkedConnection(factory(), link), host, port, tls=tls)
        return cast(asyncio.Transport, connection), cast(LinkedConnection, connection).protocol

    def connector(self, connections: int, idle_s: float) -> BaseConnector:
        from kcore.env.faulty_connector import FaultyConnector  # noqa: PLC0415 — a store member does without aiohttp

        return FaultyConnector(self, **pool_options(connections, idle_s))

    async def until_dialled(self, host: str, port: int, *, has_tls: bool) -> None:
        """Wait for as long as the faults of an address's link delay a new connection."""
        link = self._links.get((host, port))
        if link is not None:
            await link.outgoing.until_uncut()
            round_trips = 2 if has_tls else 1  # the handshakes of TCP and of TLS 1.3
            await asyncio.sleep(round_trips * sum(wire.quality.delay_s for wire in link))

    def over_link(self, protocol: asyncio.Protocol, host: str, port: int) -> asyncio.Protocol:
        """What must take the place of a protocol at its transport, so that its bytes go over the address's link."""
        link = self._links.get((host, port))
        return protocol if link is None else LinkedConnection(protocol, link)


class SlowFile(RealAppendFile):
    """A file on a `SlowDisk`."""

    def __init__(self, path: Path, preallocate: int, mode: int, disk: SlowDisk) -> None:
        super().__init__(path, preallocate, mode)
        self._disk = disk

    def sync(self) -> None:
        self._disk.delay()
        RealAppendFile.sync(self)


class SlowDisk(RealDisk):
    """A disk on which each sync of a file takes `sync_delay_s` longer. It blocks its thread, as a real one does."""

    sync_delay_s = 0.0

    def delay(self) -> None:
        if self.sync_delay_s:  # even a sleep of no time is a system call, which fails under libfaketime
            time.sleep(self.sync_delay_s)

    def replace(self, path: Path, data: bytes, mode: int = 0o600, *, sync: bool = True) -> None:
        if sync:
            self.delay()
        super().replace(path, data, mode, sync=sync)

    def overwrite(self, path: Path, data: bytes) -> None:
        self.delay()
        super().overwrite(path, data)

    def _open(self, path: Path, preallocate: int, mode: int) -> RealAppendFile:
        return SlowFile(path, preallocate, mode, self)
