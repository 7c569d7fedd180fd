"""A relayed TCP connection, which neither program can tell from a direct one.

It joins two ends. Each passes to the other what it reads, in order: the bytes, then the end of its direction, and last
a reset. What an end has been given it delivers before it resets its own peer.

Sockets have no transports, so an idle connection holds no buffer: an end reads into one scratch buffer that all share,
and the other writes it on at once. What a program does not take is kept (one buffer at most), and reading stops until
it has taken it. So a slow reader slows its own writer.
"""

import asyncio
import contextlib
import errno
import socket
from collections.abc import Callable
from typing import ClassVar

from kcore.env.readiness import ERROR, HANG_UP, READABLE, WRITABLE, ReadinessWatcher
from knode.network.proxy import sockets
from knode.network.proxy.end import End
from knode.network.proxy.work import CHUNK_BYTES, Work

WRITING_S = 5.0
"""How long a program may write to a peer that is gone, without reading that peer's last bytes, before it is reset."""
SENT_LOOK_MIN_S = 0.001
SENT_LOOK_MAX_S = 1.0


class Relay:
    """Joins a client's end and a backend's, and counts them until both are closed."""

    __slots__ = ('_ends', '_open', '_work')

    def __init__(self, first: End, second: End, client: str, destination: str, work: Work) -> None:
        """The caller has already counted the connection in `work.connections`."""
        self._work = work
        self._ends = first, second
        self._open = 2
        work.relays.add(self, client, destination)
        first.join(second, self._on_closed)
        second.join(first, self._on_closed)
        first.start()
        second.start()

    def abort(self) -> None:
        """Reset both programs at once."""
        for end in self._ends:
            end.abort()

    def _on_closed(self) -> None:
        self._open -= 1
        if not self._open:
            self._work.connections -= 1
            self._work.relays.discard(self)


class SocketEnd:
    """The `End` at a connected socket."""

    __slots__ = (
        '_deadline',
        '_has_read_end',
        '_held',
        '_is_broken',
        '_is_closed',
        '_is_ending',
        '_is_resetting',
        '_on_closed',
        '_other',
        '_sock',
        '_was_cut',
        '_watcher',
        '_work',
        'room',
    )
    writes_per_turn: ClassVar[int] = 4

    def __init__(self, sock: socket.socket, work: Work, *, was_cut: bool = False) -> None:
        """was_cut: a call on the socket has already returned a reset."""
        self._sock = sock
        self._work = work
        self._held = bytearray()
        self.room = CHUNK_BYTES
        self._is_broken = was_cut
        """The program is gone. What it has sent can still be read, and nothing can be written."""
        self._was_cut = was_cut
        """The program is gone without ending its direction. The kernel says so only once, and then shows an end."""
        self._has_read_end = False
        self._is_ending = False
        """The other program has ended its direction. This end passes that on when it holds nothing."""
        self._is_resetting = False
        """The other program is gone. This end resets its own when all is delivered."""
        self._is_closed = False
        self._deadline: asyncio.TimerHandle | None = None
        self._watcher: ReadinessWatcher | None = None
        self._on_closed: Callable[[], None] | None = None
        sockets.prepare_to_relay(sock)

    @property
    def held_bytes(self) -> int:
        return len(self._held)

    def join(self, other: End, on_closed: Callable[[], None]) -> None:
        self._other = other
        self._on_closed = on_closed

    def start(self) -> None:
        if self._is_broken:
            self._read()
        else:
            self._watch()

    def write(self, data: memoryview | bytes) -> None:
        if self._is_broken:
            self._limit_writing()
        elif self._held:
            self._held += data
        elif (sent := self._send(data)) < len(data) and not self._is_broken:
            self._held += data[sent:]
            self.room = 0
            self._watch()

    def write_end(self) -> None:
        self._is_ending = True
        if not self._held:
            self._pass_on_ends()

    def reset(self) -> None:
        self._is_resetting = True
        if self._is_broken:
            self.abort()
            return
        self._watch()
        if not self._held:
            self._reset_when_sent(SENT_LOOK_MIN_S)

    def resume(self) -> None:
        if self._is_broken:
            self._work.loop.call_soon(self._read)
        else:
            self._watch()

    def abort(self) -> None:
        self._close()

    def _close(self) -> None:
        """Close the socket. That is a reset, unless `sockets.allow_orderly_close` came before."""
        if self._is_closed:
            return
        self._is_closed = True
        self._held.clear()
        if self._deadline is not None:
            self._deadline.cancel()
        if self._watcher is not None:
            self._watcher.close()
        self._sock.close()
        if self._on_closed is not None:
            self._on_closed()

    def _watch(self) -> None:
        if self._is_closed or self._is_broken:
            return
        reads = not self._has_read_end and (self._is_resetting or self._other.room)
        wanted = (READABLE if reads else 0) | (WRITABLE if self._held else 0)
        if self._watcher is None:
            self._watcher = ReadinessWatcher(self._sock, self._on_events, wanted)
        else:
            self._watcher.want(wanted)

    def _on_events(self, events: int) -> None:
        if events == READABLE:
            self._read()
            return
        if events & ERROR:  # the error stays unread, so that reading finds it behind the data
            self._break()
            return
        if events & (WRITABLE | HANG_UP) and self._held:
            self._flush()
        if events & READABLE:
            self._read()

    def _read(self) -> None:
        if self._is_closed:
            return
        if self._is_resetting:
            self._discard()
            return
        other = self._other
        work = self._work
        for _ in range(other.writes_per_turn):
            room = other.room
            if not room:
                self._watch()
                return
            try:
                read = self._sock.recv_into(work.scratch, room)
            except BlockingIOError:
                if self._is_broken:  # a write has failed for a reason of this machine, such as its memory
                    self._give_up()
                return
            except OSError:
                self._give_up()
                return
            if not read:
                self._on_end()
                return
            work.bytes += read
            other.write(work.scratch[:read])
            if read < room and not self._is_broken:
                return
        if self._is_broken:  # it has no watcher that would call again
            work.loop.call_soon(self._read)

    def _on_end(self) -> None:
        if not (self._was_cut or self._has_read_end):
            self._has_read_end = True
            self._other.write_end()
        if self._is_broken:
            self._give_up()
        elif self._is_ending and not self._held:
            self._pass_on_ends()
        else:
            sockets.probe_peer(self._sock)  # if the program has closed, and the other one never does
            self._watch()

    def _discard(self) -> None:
        """Read what the program writes to a peer that is gone. It may not read before its write has ended."""
        try:
            read = self._sock.recv_into(self._work.scratch)
        except BlockingIOError:
            return
        except OSError:
            self.abort()
            return
        if read:
            self._limit_writing()
        else:
            self._has_read_end = True
            self._watch()

    def _send(self, data: memoryview | bytes | bytearray) -> int:
        try:
            return self._sock.send(data)
        except BlockingIOError:
            return 0
        except OSError as e:
            self._was_cut = e.errno != errno.EPIPE  # EPIPE: the program had ended its direction before its reset
            self._break()
            return 0

    def _flush(self) -> None:
        sent = self._send(self._held)
        if self._is_broken:
            return
        del self._held[:sent]
        if not self._held:
            self.room = CHUNK_BYTES
            self._watch()
            self._pass_on_ends()
        if not self._is_resetting:
            self._other.resume()
        elif not self._held:
            self._reset_when_sent(SENT_LOOK_MIN_S)

    def _pass_on_ends(self) -> None:
        """End the direction to the program if the other has ended it, and close when both directions have ended."""
        if not self._is_ending or self._is_broken or self._is_closed:
            return
        if self._has_read_end and not self._is_resetting:
            sockets.allow_orderly_close(self._sock)
            self._close()
            return
        with contextlib.suppress(OSError):  # the program has just reset, which the watcher reports
            self._sock.shutdown(socket.SHUT_WR)

    def _break(self) -> None:
        """Go on without the program: drop what it can no longer take, and read its last bytes."""
        self._is_broken = True
        if self._is_resetting:
            self.abort()
            return
        if self._watcher is not None:
            self._watcher.close()
        self._held.clear()
        self.room = CHUNK_BYTES
        self._other.resume()
        self._work.loop.call_soon(self._read)  # not now: the scratch buffer may hold the other end's data

    def _reset_when_sent(self, pause_s: float) -> None:
        """A reset discards what the kernel has not sent yet. No event says that it has sent all, so this looks."""
        if self._is_closed:
            return
        if sockets.unsent_bytes(self._sock):
            self._work.loop.call_later(pause_s, self._reset_when_sent, min(2 * pause_s, SENT_LOOK_MAX_S))
        else:
            self.abort()

    def _limit_writing(self) -> None:
        if self._deadline is None and not self._is_closed:
            self._deadline = self._work.loop.call_later(WRITING_S, self._give_up)

    def _give_up(self) -> None:
        self.abort()
        if not self._is_resetting:
            self._other.reset()
