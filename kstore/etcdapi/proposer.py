"""The write path of etcd's API: each write is applied at most once, also across a change of leader.

etcd's clients number no requests, so the member numbers them, in a session of its own (see kstore.state.session). The
router can then repeat a write whose outcome is unknown, where etcd answers with an error.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from kcore.env import Env
from kstore.command import COMMAND_BYTES_MAX, Action, Caller, Command, too_large
from kstore.errors import OK, NoLeader, Outdated, Overloaded, ResultTooLarge, SessionExpired, Timeout
from kstore.member.member import Member
from kstore.member.tickets import INFLIGHT_BYTES_MAX, ORDINARY_INFLIGHT_MAX, Respond
from kstore.state.session import SESSION_RESULTS_MAX
from kstore.wire import WRITE, failure

WINDOW = SESSION_RESULTS_MAX // 2 - 1
"""How far a session's numbers may run ahead of its oldest unanswered write. Further writes get a new session."""
_UNSETTLED = (NoLeader.code, Timeout.code, SessionExpired.code)
_Again = tuple[Action, Sequence[Any], Respond, Caller | None, bytes | None] | None
"""The arguments with which a write may be proposed once more; None if it has been."""


@dataclass(slots=True)
class _Write:
    command: bytes
    respond: Respond
    guard: bytes | None
    since: float


@dataclass(slots=True)
class _Session:
    id: int
    sequence: int = 0
    unanswered: OrderedDict[int, None] = field(default_factory=OrderedDict)
    """The numbers of the writes under way. A plain dict would search through its deleted entries for the oldest."""
    known: bool = False
    """Whether the state machine has the session. It refuses a retry in a session that it does not know."""
    held: list[_Write] = field(default_factory=list)
    """The writes that wait until the session is known."""


class Proposer:
    """Sends the writes of one member's etcd clients to the leader."""

    def __init__(self, member: Member, env: Env) -> None:
        self._member = member
        self._now = env.clock.monotonic
        self._rng = env.rng
        self._session = self._new_session()
        self._held = self._held_bytes = 0

    def propose(
        self,
        action: Action,
        arguments: Sequence[Any],
        respond: Respond,
        caller: Caller | None,
        guard: bytes | None = None,
        *,
        is_resent: bool = False,
    ) -> None:
        """Replicate a command, and call `respond` once with its packed result.

        `guard` is the key of a compare-and-swap (see kstore.member.contention). After the errors Timeout,
        SessionExpired and ResultTooLarge the outcome is unknown; after any other the command has changed nothing.
        """
        session = self._session
        acked = next(iter(session.unanswered), session.sequence + 1)
        if session.sequence - acked >= WINDOW:
            session = self._new_session()
            acked = 1
            self._session = session
        sequence = session.sequence + 1
        command = Command(action, arguments, session.id, sequence, acked, caller=caller).encode()
        session.sequence = sequence
        session.unanswered[sequence] = None
        again = None if is_resent else (action, arguments, respond, caller, guard)
        # Closures would leave a dozen objects for the garbage collector to visit, for each write under way.
        answered = partial(self._answered, session, sequence, respond, again)
        if len(command) > COMMAND_BYTES_MAX:
            answered(failure(too_large(command)))
        elif session.known:
            self._submit(command, answered, guard)
        else:
            self._hold(session, _Write(command, answered, guard, self._now()))

    def _answered(self, session: _Session, sequence: int, respond: Respond, again: _Again, result: bytes) -> None:
        if result[0] == ResultTooLarge.code:
            self._member.barrier.read(partial(self._answer_from_state, session, sequence, respond, result))
            return
        del session.unanswered[sequence]
        if result[0] == Outdated.code and again:  # the store's level has been raised for it
            self.propose(*again, is_resent=True)
        else:
            respond(result)

    def _answer_from_state(self, session: _Session, sequence: int, respond: Respond, error: bytes, _: object) -> None:
        """Answer with a result that was too large to be forwarded. This member has it too, once it has caught up."""
        del session.unanswered[sequence]
        respond(self._member.fsm.sessions.result(session.id, sequence) or error)

    def _new_session(self) -> _Session:
        return _Session(self._rng.getrandbits(63) + 1)

    def _submit(self, command: bytes, respond: Respond, guard: bytes | None = None) -> None:
        try:
            self._member.router.submit(WRITE, command, respond, guard)
        except Overloaded as e:
            respond(failure(e))

    def _hold(self, session: _Session, write: _Write) -> None:
        if self._held >= ORDINARY_INFLIGHT_MAX or self._held_bytes + len(write.command) > INFLIGHT_BYTES_MAX:
            write.respond(failure(Overloaded('too many writes wait for a leader')))
            return
        self._held += 1
        self._held_bytes += len(write.command)
        session.held.append(write)
        if len(session.held) == 1:
            self._open(session)

    def _open(self, session: _Session) -> None:
        self._submit(Command(Action.NOTHING, client=session.id).encode(), lambda result: self._opened(session, result))

    def _opened(self, session: _Session, result: bytes) -> None:
        """Release the held writes. If the session could not be opened, those that have time left try again."""
        session.known = result[0] == OK
        held = session.held
        session.held = []
        self._held -= len(held)
        self._held_bytes -= sum(len(write.command) for write in held)
        for write in held:
            if session.known:
                self._submit(write.command, write.respond, write.guard)
            elif result[0] not in _UNSETTLED:
                write.respond(result)
            elif self._now() - write.since < self._member.config.request_timeout_s:
                self._hold(session, write)
            else:
                write.respond(failure(NoLeader('no leader was elected in time')))
