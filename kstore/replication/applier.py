"""The end of a write: apply committed entries to the state machine and give each proposer its result."""

import asyncio
from collections import deque
from collections.abc import Callable

from kstore.raft.messages import Entry
from kstore.replication.ports import Done, Fsm
from kstore.replication.trace import Phase, Trace, Tracer


class Applier:
    """Committed entries that are not applied yet, and the proposers that wait for entries, both in log order."""

    def __init__(
        self, fsm: Fsm, tracer: Tracer | None, *, pause_s: Callable[[], float], on_resume: Callable[[], None]
    ) -> None:
        self._fsm = fsm
        self._tracer = tracer
        self._pause_s = pause_s
        self._on_resume = on_resume
        self.committed: list[Entry] = []
        self.waiters: deque[tuple[int, Done, Trace | None]] = deque()
        self.term = 0
        """The term in which the waiters proposed. A later leader may replace their entries."""
        self.is_paused = False
        """Whether the state machine has stopped early. Nothing is applied until the pause has passed."""
        self._progressed = asyncio.Event()

    def expect(self, index: int, done: Done, trace: Trace | None = None) -> None:
        """Call `done` with the result of entry `index`. Indices must increase."""
        if trace is not None and self._tracer is not None:
            trace.mark(Phase.QUEUE, self._tracer.now())
        self.waiters.append((index, done, trace))

    def apply(self) -> None:
        """Apply committed entries until the state machine pauses, answer their proposers, then notify watches."""
        entries = self.committed
        if not entries or self.is_paused:
            return
        first = entries[0].index
        self.passed(Phase.REPLICATE, entries[-1].index)
        self.is_paused = True  # if the state machine raises, no entry may run a second time
        results = self._fsm.apply(entries)
        last = first + len(results) - 1
        self.committed = entries[len(results) :]
        self.is_paused = bool(self.committed)
        if self.is_paused:
            asyncio.get_running_loop().call_later(self._pause_s(), self._resume)
        self._progressed.set()
        waiters = self.waiters
        while waiters and waiters[0][0] <= last:
            index, done, trace = waiters.popleft()
            if trace is not None and self._tracer is not None:
                self._tracer.end(trace)
            done(results[index - first])
        self._fsm.publish()

    def _resume(self) -> None:
        self.is_paused = False
        self._on_resume()

    async def drained(self) -> None:
        """Wait until the node has applied all committed entries."""
        while self.committed:
            self._progressed.clear()
            await self._progressed.wait()

    def passed(self, phase: Phase, last: int) -> None:
        """Record in their traces that the entries up to `last` have completed `phase`."""
        if self._tracer is None:
            return
        now = self._tracer.now()
        for index, _, trace in self.waiters:
            if index > last:
                break
            if trace is not None:
                trace.mark(phase, now)

    def fail_waiters(self, error: Exception) -> None:
        waiters = self.waiters
        self.waiters = deque()
        for _, done, _ in waiters:
            done(error)
