"""The oracle of mutual exclusion: contenders work here in virtual time, and two at the same moment fail the run.

A process that is frozen at work cannot stop, so another may begin meanwhile. When the frozen one wakes, it may run the
handlers of its cancellation, but no further step of its work.
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass

from kcore.sim import Host, World
from tests.support.sim.kstore.raft_world import Violation

STEP_S = 0.1


@dataclass(eq=False)
class Turn:
    """The time for which one contender works."""

    name: str
    host: Host
    began_s: float
    was_frozen: bool = False
    is_stopping: bool = False
    successor: Turn | None = None


class Floor:
    def __init__(self, world: World) -> None:
        self._now = world.clock.monotonic
        self.turns: list[Turn] = []
        self.open: list[Turn] = []
        self._dead: set[str] = set()
        self._verdict = ''
        """The first violation. It is not raised in a contender, whose code might catch it."""

    def fail(self, what: str) -> None:
        self._verdict = self._verdict or f'at {self._now():.3f} s, {what}'

    def check(self) -> None:
        if self._verdict:
            raise Violation(self._verdict)

    def freeze(self, host: Host) -> None:
        host.pause()
        for turn in self.open:
            turn.was_frozen |= turn.host is host

    def kill(self, host: Host) -> None:
        """Stop a process for good, without any clean-up."""
        host.pause()
        self._dead.add(host.name)
        self.open = [turn for turn in self.open if turn.host is not host]

    @contextlib.contextmanager
    def _turn(self, name: str, host: Host) -> Iterator[Turn]:
        turn = Turn(name, host, self._now())
        for other in self.open:
            if not (other.host.paused or (other.was_frozen and other.is_stopping)):
                self.fail(f'two at work: {name} begins beside {other.name}')
            other.successor = turn
        self.turns.append(turn)
        self.open.append(turn)
        try:
            yield turn
        finally:
            if host.name not in self._dead:
                self.open.remove(turn)

    async def work(
        self,
        name: str,
        host: Host,
        *,
        goes_on: Callable[[], bool],
        stop_s: float,
        on_stop: Callable[[Turn], None] = lambda turn: None,
    ) -> None:
        """Work in steps while `goes_on`. After a cancellation, call `on_stop` and take `stop_s` to stop."""
        with self._turn(name, host) as turn:
            try:
                while True:
                    await asyncio.sleep(STEP_S)
                    if turn.successor is not None:
                        self.fail(f'two at work: {name} wakes and goes on after {turn.successor.name} has begun')
                    if not goes_on():
                        return
            except asyncio.CancelledError:
                turn.is_stopping = True
                on_stop(turn)
                await asyncio.sleep(stop_s)
                raise

    async def until(self, missing: Callable[[], object], within_s: float) -> None:
        """Wait until nothing is `missing` after the heal."""
        began = self._now()
        while what := missing():
            self.check()
            if self._now() > began + within_s:
                raise Violation(f'liveness: {within_s:g} s after the heal, {what}')
            await asyncio.sleep(STEP_S)
        self.check()
