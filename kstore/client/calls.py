"""The client's unanswered requests: numbering, deadlines, sessions and retries.

A new connection gets every unanswered request again. Repeating a read is harmless. A write carries its session and
sequence number, so it is applied once however often it is sent.

If a caller cancels a write, the client asks the member not to start or retry it. The write may be on its way already,
but the state machine refuses it once a later write of the session has said that its result is no longer awaited.
"""

import asyncio
import math
from collections.abc import Coroutine, Sequence
from dataclasses import dataclass
from typing import Any, Self, cast

from kcore.env import Env
from kcore.loggers import LibraryLogger
from kcore.network.tls import ClientTls
from kcore.tasks import start_detached, stop
from kstore.client.connector import SILENCE_S, Connector, Hooks
from kstore.client.watchstream import WatchStream, WatchTable
from kstore.command import COMMAND_BYTES_MAX, Action, Command, encode_request, too_large
from kstore.errors import (
    Corrupt,
    NoLeader,
    Outdated,
    SessionExpired,
    Stopped,
    StoreError,
    Timeout,
    Unreachable,
    from_wire,
)
from kstore.wire import WRITE, Op, frame, pack

log = LibraryLogger('kstore.client')

INFLIGHT_MAX = 2_048
"""Unanswered requests of one client; further callers wait for one of them."""
_NO_WATCH = 0
_TXN = int(Action.TXN)
_STATUS = int(Op.STATUS)
REPEATABLE = (WRITE, Op.KEEPALIVE, Op.LEASE_TTL)
"""The requests for the leader that may be sent again when their outcome is unknown: all but ADMIN."""
LARGE_BYTES = 64 * 1024
"""The size from which a write is not sent twice merely to reach the leader directly."""
RETRY_S = 0.02
"""Pause before a request that a member could not serve is sent again."""


@dataclass(eq=False, slots=True)
class _Call:
    """One unanswered request."""

    number: int
    op: int
    arguments: tuple[Any, ...]
    future: asyncio.Future[Any]
    deadline: float
    """The loop time at which the call is given up."""
    sequence: int = 0
    """A write's sequence number; 0 for a read; minus the session's number for the write that opens it."""
    session: int = 0
    tries: int = 0
    size: int = 0
    """The bytes of a write."""
    error: StoreError | None = None
    """Why the last try failed."""


class Calls:
    """Sends requests and matches their replies. `StoreClient` adds the verbs."""

    def __init__(
        self,
        endpoints: Sequence[tuple[str, int]],
        env: Env,
        *,
        tls: ClientTls = None,
        deadline_s: float = 5.0,
        follow_leader: bool = True,
        discover: bool = False,
        cluster: str = '',
    ) -> None:
        """`deadline_s`: longest time of one call. `follow_leader` False stays with the first endpoint that answers.

        `discover`: replace the endpoints by the members' own addresses, and follow changes of membership.
        `cluster`: a member whose `--cluster` is another counts as unreachable; by default any is accepted.
        """
        if not endpoints:
            raise ValueError('endpoints must not be empty')
        self._env = env
        self.deadline_s = deadline_s
        self.transfer_s = 0.0
        """How much longer a call may take on a slow link, because large messages are on their way."""
        self._calls: dict[int, _Call] = {}
        self._number = 0
        self._session = 0
        self._sequence = 0
        self._unacked: dict[int, None] = {}
        self._watches = WatchTable()
        self._watch_number = 0
        self._tasks: list[asyncio.Task[Any]] = []
        self._slots = asyncio.Semaphore(INFLIGHT_MAX)
        self._closed = False
        self._opening: asyncio.Event | None = None
        self._timer: asyncio.TimerHandle | None = None
        """Fires when the oldest call may be overdue."""
        hooks = Hooks(
            message=self._on_message,
            connected=self._attach,
            disconnected=self._watches.reset,
            ping=lambda: self._notify(Op.PROGRESS, _NO_WATCH),  # the cheapest request
            waiting=lambda: bool(self._calls),
            bound=lambda: any(call.size >= LARGE_BYTES or call.op == Op.ADMIN for call in self._calls.values()),
        )
        self._connector = Connector(
            endpoints, env, hooks, tls=tls, follow_leader=follow_leader, discover=discover, cluster=cluster
        )

    @property
    def endpoint(self) -> tuple[str, int] | None:
        """The address of the connected member."""
        return self._connector.endpoint

    async def __aenter__(self) -> Self:
        await self.start()
        return self

    async def __aexit__(self, *exc: object) -> None:
        await self.close()

    async def start(self) -> None:
        """Begin to connect; returns at once: calls wait for a connection until their deadline."""
        self._tasks = [
            start_detached('store client', self._connector.run()),
            start_detached('store client ping', self._connector.monitor()),
        ]

    async def close(self) -> None:
        """End everything; unanswered calls and open watches get Stopped."""
        self._closed = True
        await stop(*self._tasks)
        if self._timer is not None:
            self._timer.cancel()
        for call in tuple(self._calls.values()):
            self._fail(call, Stopped('the client was closed'))
        for stream in tuple(self._watches.streams.values()):
            stream.close()

    # -- watches ---------------------------------------------------------------------------------------------------

    def request_progress(self, stream: WatchStream) -> None:
        """Ask for a progress notice on `stream` now. It comes only if the watch has caught up."""
        self._notify(Op.PROGRESS, stream.id)

    def register(self, stream: WatchStream) -> None:
        """Give a new watch its id, and start it at the server."""
        if self._closed:
            raise Stopped('the client was closed')
        if not stream.id:
            self._watch_number += 1
            stream.id = self._watch_number
            self._watches.streams[stream.id] = stream
            self.resume(stream)

    def unregister(self, stream: WatchStream) -> None:
        """Forget a watch, and end it at the server."""
        if self._watches.streams.pop(stream.id, None) is not None:
            self.suspend(stream)

    def suspend(self, stream: WatchStream) -> None:
        """End a watch at the server, but keep it registered for `resume`."""
        self._watches.drop(stream)
        self._notify(Op.UNWATCH, stream.id)

    def resume(self, stream: WatchStream) -> None:
        """Ask the server for a watch's events from `stream.next` on."""
        if self._connector.link is None or not self._connector.link.up or stream.suspended:
            return
        future: asyncio.Future[Any] = asyncio.get_running_loop().create_future()
        call = self._begin(future, Op.WATCH, (stream.id, stream.start, stream.end, stream.next, stream.flags))
        link = self._connector.link

        def began(done: asyncio.Future[Any]) -> None:
            error = None if done.cancelled() else done.exception()
            if done.cancelled() or self._connector.link is not link or stream.id not in self._watches.streams:
                return
            if error is None:
                stream.began(done.result())
            elif isinstance(error, StoreError) and not error.retriable:
                self._watches.streams.pop(stream.id, None)
                stream.fail(error)

        future.add_done_callback(began)
        self._send(call)

    # -- calls ---------------------------------------------------------------------------------------------------

    def unavailable(self) -> StoreError:
        """The error for a call whose deadline passed without any answer."""
        if not self._tasks:
            return Unreachable('the client was not started: use it in an `async with` block')
        if self._connector.link is None or not self._connector.link.up:
            return self._connector.unreachable()
        return Timeout(f'no answer within {self.deadline_s:g} s')

    def _call(self, op: Op, *arguments: Any) -> Coroutine[Any, Any, Any]:
        return self._run(op, arguments, 0)

    async def _write(self, *command: Any) -> Any:
        await self._slots.acquire()
        sequence = 0
        try:
            if self._session == 0:
                await self._open_session()
            sequence = self._sequence = self._sequence + 1
            self._unacked[sequence] = None
            return await self._run(WRITE, command, sequence)
        except Outdated:
            pass  # not applied, and the store's level has been raised for it
        except SessionExpired:
            self._session = 0
            raise
        finally:
            self._unacked.pop(sequence, None)
            self._slots.release()
        return await self._write(*command)

    async def settle(self) -> None:
        """Wait until each earlier write of this client has been applied or never will be, even if it has timed out."""
        under_way = [call.future for call in self._calls.values() if call.op == WRITE]
        if under_way:  # a write acknowledges only those before the oldest that is still awaited
            await asyncio.wait(under_way)
        await self._write(Action.NOTHING)

    async def _open_session(self) -> None:
        """Make the session known before its first real write, so that an unknown session means a forgotten one."""
        if self._opening is None:
            self._opening = asyncio.Event()
            session = self._env.rng.getrandbits(63) + 1
            try:
                await self._run(WRITE, (Action.NOTHING,), -session)
                self._session = session
            finally:
                opening = self._opening
                self._opening = None
                opening.set()
        else:
            await self._opening.wait()
            if self._session == 0:
                await self._open_session()

    async def _run(self, op: int, arguments: tuple[Any, ...], sequence: int) -> Any:
        if self._closed:
            raise Stopped('the client was closed')
        loop = asyncio.get_running_loop()
        call = self._begin(loop.create_future(), op, arguments, sequence, loop.time() + self.deadline_s)
        if self._timer is None:
            self._timer = loop.call_at(call.deadline, self._expire)
        try:
            self._send(call)
            return await call.future
        except asyncio.CancelledError:
            self._cancel(call)
            raise
        finally:
            self._calls.pop(call.number, None)

    def _begin(
        self,
        future: asyncio.Future[Any],
        op: int,
        arguments: tuple[Any, ...],
        sequence: int = 0,
        deadline: float = math.inf,
    ) -> _Call:
        self._number += 1
        call = self._calls[self._number] = _Call(self._number, op, arguments, future, deadline, sequence, self._session)
        return call

    def _send(self, call: _Call) -> None:
        link = self._connector.link
        if link is None or not link.up:
            return  # sent when there is one
        if self._connector.quiescent:
            self._connector.wake()
        call.tries += 1
        if call.op == WRITE:
            if call.sequence < 0:  # opens a session: harmless to repeat, so never a retry
                command = Command(Action.NOTHING, client=-call.sequence).encode()
            else:
                acked = next(iter(self._unacked), call.sequence)
                command = encode_request(call.session, call.sequence, acked, call.tries > 1, call.arguments)
            call.size = len(command)
            if call.size > COMMAND_BYTES_MAX:
                self._fail(call, too_large(command))
                return
            guard = _swapped_key(call.arguments) if call.tries == 1 else None
            data = frame(pack((call.number, call.op, command, guard)))
        else:
            data = frame(pack((call.number, call.op, *call.arguments)))
        link.send(data, alone=len(self._calls) == 1)

    def _expire(self) -> None:
        """Fail the overdue calls. One timer serves all: they have the same timeout, so the oldest runs out first."""
        loop = asyncio.get_running_loop()
        self._timer = None
        for call in tuple(self._calls.values()):
            if self._deadline_of(call) <= loop.time():
                self._cancel(call)
                self._fail(call, call.error or self.unavailable())
        next_ = min(map(self._deadline_of, self._calls.values()), default=math.inf)
        if next_ < math.inf:
            self._timer = loop.call_at(next_, self._expire)

    def _deadline_of(self, call: _Call) -> float:
        """When a call is overdue. Within `transfer_s`, its time counts from the end of the last large message."""
        link = self._connector.link
        if link is None:
            return call.deadline
        return min(max(call.deadline, link.transfer_at + self.deadline_s), call.deadline + self.transfer_s)

    def _cancel(self, call: _Call) -> None:
        """If the request is a write, tell the member that its caller has stopped waiting."""
        if call.tries and call.op in (WRITE, Op.ADMIN, Op.KEEPALIVE):
            self._notify(Op.CANCEL, call.number)

    def _fail(self, call: _Call, error: StoreError) -> None:
        self._calls.pop(call.number, None)
        if not call.future.done():
            call.future.set_exception(error)

    def _on_message(self, message: list[Any]) -> None:
        number = message[0]
        if number == 0:
            self._watches.message(message)
            return
        call = self._calls.get(number)
        if call is None or call.future.done():
            return
        code = message[1]
        if code == 0:
            if call.op != _STATUS:
                self._connector.silence_s = SILENCE_S
            del self._calls[number]
            call.future.set_result(message[2])
            return
        error = from_wire(code, message[2])
        elsewhere = isinstance(error, Corrupt) and len(self._connector.endpoints) > 1
        if elsewhere or error.retriable or (isinstance(error, Timeout) and call.op in REPEATABLE):
            call.error = error
            asyncio.get_running_loop().call_later(RETRY_S, self._again, call)
            if isinstance(error, NoLeader | Stopped | Corrupt) and not self._connector.is_searching:
                self._connector.leave(avoid=elsewhere)  # another member may have a leader, or intact contents
        else:
            self._fail(call, error)

    def _again(self, call: _Call) -> None:
        if call.number in self._calls and not call.future.done():
            self._send(call)

    # -- the connection ------------------------------------------------------------------------------------------

    def _attach(self) -> None:
        """On a new connection, resend all unanswered requests, and resume each watch at its position."""
        for call in tuple(self._calls.values()):
            if call.op == Op.WATCH:
                self._calls.pop(call.number, None)
                call.future.cancel()
            elif not call.future.done():
                self._send(call)
        for stream in tuple(self._watches.streams.values()):
            self.resume(stream)

    def _notify(self, op: Op, subject: int) -> None:
        """Send a request about a watch or a call, and ignore its reply. Does nothing while disconnected."""
        link = self._connector.link
        if link is not None and link.up:
            self._number += 1
            link.send(frame(pack((self._number, int(op), subject))))


def _swapped_key(command: tuple[Any, ...]) -> bytes | None:
    """The key of a transaction with one compare, of one key. Such a swap may wait for its turn at the leader."""
    if command[0] == _TXN:
        match command[1]:
            case [[key, None, *_]]:
                return cast(bytes, key)
    return None
