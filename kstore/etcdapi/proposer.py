"""The write path of etcd's API: each write is applied at most once, also across a change of leader.

etcd's clients number no requests, so the member numbers them, in a session of its own (see kstore.state.session). The
router can then repeat a write whose outcome is unknown, where etcd answers with an error.
"""

import asyncio
from collections import OrderedDict
from collections.abc import Hashable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from kcore.env import Env
from kstore.command import COMMAND_BYTES_MAX, Action, Caller, Command, encode_request, stamp, too_large
from kstore.errors import OK, NoLeader, Outdated, Overloaded, ResultTooLarge, SessionExpired, Timeout
from kstore.member.member import Member
from kstore.member.router import PENDING_CHECK_S
from kstore.member.tickets import INFLIGHT_BYTES_MAX, ORDINARY_INFLIGHT_MAX, GaveUp, Respond, never_gives_up
from kstore.state.session import SESSION_RESULTS_MAX
from kstore.wire import WRITE, failure

WINDOW = SESSION_RESULTS_MAX // 2 - 1
"""How far a session's numbers may run ahead of its oldest unanswered write. Further writes get a new session."""
_UNSETTLED = (NoLeader.code, Timeout.code, SessionExpired.code)


@dataclass(slots=True)
class Write:
    """A write of one of etcd's clients."""

    action: Action
    arguments: Sequence[Any]
    respond: Respond
    """After the errors Timeout, SessionExpired and ResultTooLarge the outcome is unknown. No other changes anything."""
    gave_up: GaveUp
    caller: Caller | None
    guard: bytes | None = None
    """The key of a compare-and-swap: see kstore.member.contention."""
    client: Hashable = None
    """The connection: see `Tickets.open`."""
    on_settled: Respond | None = None
    """Gets the final result, for which the member goes on asking after a Timeout, or after the client has given up.

    That is the result of `Action.NOTHING` if the write turns out not to be applied.
    """
    is_resent: bool = False


@dataclass(slots=True)
class _Held:
    """An encoded write that waits until its session is open."""

    command: bytes
    respond: Respond
    guard: bytes | None
    gave_up: GaveUp
    client: Hashable
    since: float


@dataclass(slots=True)
class _Session:
    id: int
    sequence: int = 0
    unanswered: OrderedDict[int, None] = field(default_factory=OrderedDict)
    """The numbers of the writes under way. A plain dict would search through its deleted entries for the oldest."""
    known: bool = False
    """Whether the state machine has the session. It refuses a retry in a session that it does not know."""
    held: list[_Held] = field(default_factory=list)
    """The writes that wait until the session is known."""


class Proposer:
    """Sends the writes of one member's etcd clients to the leader."""

    def __init__(self, member: Member, env: Env) -> None:
        self._member = member
        self._now = env.clock.monotonic
        self._rng = env.rng
        self._session = self._new_session()
        self._held = self._held_bytes = 0

    def propose(self, write: Write) -> None:
        """Replicate a write, and call its `respond` once with the packed result."""
        session = self._session
        acked = next(iter(session.unanswered), session.sequence + 1)
        if session.sequence - acked >= WINDOW:
            session = self._new_session()
            acked = 1
            self._session = session
        sequence = session.sequence + 1
        command = encode_request(session.id, sequence, acked, False, (write.action, *write.arguments))
        if write.caller is not None and write.caller.name:  # in a session, no caller means one without a name
            command = stamp(write.caller, command)
        session.sequence = sequence
        session.unanswered[sequence] = None
        # Closures would leave a dozen objects for the garbage collector to visit, for each write under way.
        answered = partial(self._answered, session, sequence, write)
        if len(command) > COMMAND_BYTES_MAX:
            answered(failure(too_large(command)))
        elif session.known:
            self._submit(command, answered, write.guard, write.gave_up, write.client)
        else:
            self._hold(session, _Held(command, answered, write.guard, write.gave_up, write.client, self._now()))

    def _answered(self, session: _Session, sequence: int, write: Write, result: bytes) -> None:
        code = result[0]
        if code == ResultTooLarge.code:
            self._member.barrier.read(partial(self._answer_from_state, session, sequence, write.respond, result))
            return
        if write.on_settled is not None and code == Timeout.code:
            write.respond(result)
            self._settle(session, sequence, write.on_settled)
            return
        del session.unanswered[sequence]
        if code == Outdated.code and not write.is_resent and not write.gave_up():  # the level has been raised for it
            write.is_resent = True
            self.propose(write)
            return
        write.respond(result)
        if write.on_settled is not None:
            write.on_settled(result)

    def _answer_from_state(self, session: _Session, sequence: int, respond: Respond, error: bytes, _: object) -> None:
        """Answer with a result that was too large to be forwarded. This member has it too, once it has caught up."""
        del session.unanswered[sequence]
        respond(self._member.fsm.sessions.result(session.id, sequence) or error)

    def _settle(self, session: _Session, sequence: int, on_settled: Respond) -> None:
        """Learn the outcome of a write without repeating it, by sending an empty command under its sequence number.

        The state machine applies whichever of the two arrives first, and answers both with that result.
        """

        def answered(result: bytes) -> None:
            if result[0] in (NoLeader.code, Timeout.code, Overloaded.code):
                asyncio.get_running_loop().call_later(PENDING_CHECK_S, self._settle, session, sequence, on_settled)
            else:
                del session.unanswered[sequence]
                on_settled(result)

        self._submit(Command(Action.NOTHING, (), session.id, sequence, retry=True).encode(), answered)

    def _new_session(self) -> _Session:
        return _Session(self._rng.getrandbits(63) + 1)

    def _submit(
        self,
        command: bytes,
        respond: Respond,
        guard: bytes | None = None,
        gave_up: GaveUp = never_gives_up,
        client: Hashable = None,
    ) -> None:
        try:
            self._member.router.submit(WRITE, command, respond, guard, gave_up, client=client)
        except Overloaded as e:
            respond(failure(e))

    def _hold(self, session: _Session, write: _Held) -> None:
        if self._held >= ORDINARY_INFLIGHT_MAX or self._held_bytes + len(write.command) > INFLIGHT_BYTES_MAX:
            write.respond(failure(Overloaded('too many writes wait for a leader')))
            return
        self._held += 1
        self._held_bytes += len(write.command)
        session.held.append(write)
        if len(session.held) == 1:
            self._open(session)

    def _open(self, session: _Session) -> None:
        self._submit(Command(Action.NOTHING, client=session.id).encode(), partial(self._opened, session), client=self)

    def _opened(self, session: _Session, result: bytes) -> None:
        """Release the held writes. If the session could not be opened, those that have time left try again."""
        session.known = result[0] == OK
        held = session.held
        session.held = []
        self._held -= len(held)
        self._held_bytes -= sum(len(write.command) for write in held)
        for write in held:
            if write.gave_up():
                write.respond(failure(NoLeader('the client has given up')))
            elif session.known:
                self._submit(write.command, write.respond, write.guard, write.gave_up, write.client)
            elif result[0] not in _UNSETTLED:
                write.respond(result)
            elif self._now() - write.since < self._member.config.request_timeout_s:
                self._hold(session, write)
            else:
                write.respond(failure(NoLeader('no leader was elected in time')))
