"""Exactly once: the results of recent requests, by client and sequence number. Replicated state, bounded.

A client numbers its writes and sends with each the lowest number it still waits for (`acked`); results below that are
dropped. A repeated request gets the result of its first run. A retry from a client that has been forgotten is refused
(SessionExpired) rather than run twice. Theory: Ongaro's thesis §6.3.

Everything here depends only on the sequence of applied entries, so it is equal on all members.
"""

from collections import OrderedDict, deque
from dataclasses import dataclass, field

from kstore.command import Command
from kstore.engine.layers import Engine, Table
from kstore.errors import Overloaded, SessionExpired
from kstore.wire import pack, unpack

SESSIONS_MAX = 4_096
"""Clients remembered; the one idle longest goes first."""
SESSION_RESULTS_MAX = 4_096
"""The most unacknowledged results of one client; a further request is refused."""
SESSIONS_BYTES_MAX = 64 * 1024 * 1024
"""The size limit of all results together; the clients that are idle longest are forgotten first."""


@dataclass(slots=True)
class SessionRecord:
    acked: int = 0
    last_index: int = 0
    """The log index of the client's newest request, which orders the eviction of sessions."""
    size: int = 0
    results: dict[int, bytes] = field(default_factory=dict)
    order: deque[int] = field(default_factory=deque)
    """The sequence numbers of the results, oldest first. A dict is slow to find its first key after deletions."""


class Sessions:
    """The sessions of all clients, least recently used first."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._dirty: set[int] = set()
        self.load()

    def load(self) -> None:
        found = []
        for raw, packed in self._engine.scan(Table.SESSIONS):
            acked, last_index, pairs = unpack(packed)
            results = dict(pairs)
            session = SessionRecord(acked, last_index, sum(map(len, results.values())), results, deque(results))
            found.append((int.from_bytes(raw, 'big'), session))
        found.sort(key=lambda item: item[1].last_index)
        self._sessions = OrderedDict(found)
        self.size = sum(s.size for s in self._sessions.values())
        self._dirty = set()

    def __len__(self) -> int:
        return len(self._sessions)

    def save(self) -> None:
        """Put what changed into the engine; before a flush and before a view."""
        for client in self._dirty:
            key = client.to_bytes(8, 'big')
            session = self._sessions.get(client)
            if session is None:
                self._engine.delete(Table.SESSIONS, key)
            else:
                self._engine.put(
                    Table.SESSIONS, key, pack([session.acked, session.last_index, list(session.results.items())])
                )
        self._dirty.clear()

    def begin(self, command: Command, index: int, level: int) -> bytes | None:
        """The result of an earlier run of this request, or None: run it now and `record` its result.

        A first try brings a forgotten session back, without its earlier results. From level 2 on, the requests before
        that one are refused. An entry of level 1 must replay as it first ran, so there they run.
        Raises SessionExpired, Overloaded.
        """
        client = command.client
        sequence = command.sequence
        acked = command.acked
        session = self._sessions.get(client)
        if session is None:
            if command.retry:
                raise SessionExpired('the outcome of the first try is unknown: its session has been forgotten')
            session = self._sessions[client] = SessionRecord(sequence if level > 1 else 0)
        else:
            self._sessions.move_to_end(client)
        session.last_index = index
        self._dirty.add(client)
        if acked > session.acked:
            self._drop(session, acked)
        if sequence in session.results:
            return session.results[sequence]
        if sequence < session.acked:
            raise SessionExpired('the client has already acknowledged this request')
        if len(session.results) >= SESSION_RESULTS_MAX:
            raise Overloaded(f'more than {SESSION_RESULTS_MAX} unacknowledged requests of one client')
        return None

    def result(self, client: int, sequence: int) -> bytes | None:
        """The result of a request that was applied and is not acknowledged yet."""
        session = self._sessions.get(client)
        return None if session is None else session.results.get(sequence)

    def record(self, command: Command, result: bytes) -> bytes:
        """Keep the result of a command that has a session, and return the result."""
        client = command.client
        if not client:
            return result
        session = self._sessions[client]
        self._dirty.add(client)  # a long write's session may have been saved since `begin`
        session.results[command.sequence] = result
        session.order.append(command.sequence)
        session.size += len(result)
        self.size += len(result)
        while len(self._sessions) > SESSIONS_MAX or (self.size > SESSIONS_BYTES_MAX and len(self._sessions) > 1):
            forgotten, old = self._sessions.popitem(last=False)
            self.size -= old.size
            self._dirty.add(forgotten)
        return result

    def _drop(self, session: SessionRecord, acked: int) -> None:
        # Oldest first and stop at the first that is still wanted: a straggler behind it only goes a little later.
        order = session.order
        while order and order[0] < acked:
            size = len(session.results.pop(order.popleft()))
            session.size -= size
            self.size -= size
        session.acked = acked
