"""How far one component has got: the revisions of its informers, and the work that it has left.

Nothing is computed until an API server asks. See `kcore.contracts.catchup`.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Literal

from kcore.contracts.catchup import CATCH_UP_ANNOTATION
from kcore.meta.gvk import Resource
from kcore.meta.objects import Obj, annotations_of

QUESTIONS_REMEMBERED = 64
"""How many catch-up questions are remembered, so that each is answered once although it arrives on every watch."""


class Wakeup(asyncio.Event):
    """An event that wakes a loop of work, and that knows whether the loop is idle."""

    _waiting = 0

    async def wait(self) -> Literal[True]:
        self._waiting += 1
        try:
            return await super().wait()
        finally:
            self._waiting -= 1

    def has_work(self) -> bool:
        """Whether the loop is woken, working, or not started yet."""
        return self.is_set() or not self._waiting


@dataclass(slots=True, eq=False)
class Position:
    """The revision up to which an informer is known to have called its handlers."""

    resource: Resource
    revision: int = 0


class Progress:
    """The progress of the component that uses a client. A client without a component's name is never asked."""

    def __init__(self, component: str = '') -> None:
        self.component = component
        self.target_revision = 0
        """The revision that the latest catch-up question asks about."""
        self.asked = asyncio.Event()
        """Set while a catch-up question of an API server is unanswered."""
        self.dependencies: Callable[[], Sequence[str]] = tuple
        """Returns the components that this one relies on. They must answer too, even if they are not connected."""
        self.aggregated: set[Resource] = set()
        """The resources of aggregated API servers, whose watches carry no catch-up questions."""
        self._positions: set[Position] = set()
        self._work: dict[str, Callable[[], bool]] = {}
        self._questions: deque[str] = deque(maxlen=QUESTIONS_REMEMBERED)
        self._next_question = asyncio.Event()

    def track(self, name: str, has_work: Callable[[], bool]) -> None:
        """Count a part as lagging while `has_work` returns true. It replaces an earlier part of the same name."""
        self._work[name] = has_work

    @contextmanager
    def working(self, name: str) -> Iterator[None]:
        """Count a part as lagging during the block."""
        self.track(name, lambda: True)
        try:
            yield
        finally:
            self._work.pop(name, None)

    @contextmanager
    def following(self, position: Position) -> Iterator[None]:
        """Count an informer during the block."""
        self._positions.add(position)
        try:
            yield
        finally:
            self._positions.discard(position)

    def record_bookmark(self, position: Position, bookmark: Obj) -> None:
        """Move an informer's position to a bookmark, and take the bookmark's question if it is new."""
        version = str(bookmark['metadata']['resourceVersion'])
        if version.isdecimal():
            position.revision = int(version)
        question = annotations_of(bookmark).get(CATCH_UP_ANNOTATION, '')
        revision = question.partition('/')[2]
        if revision.isdecimal() and question not in self._questions:
            self._questions.append(question)
            self.target_revision = int(revision)
            self.asked.set()
            self._next_question.set()
            self._next_question = asyncio.Event()

    async def wait_for_target_beyond(self, revision: int) -> None:
        """Wait until an API server asks the component to catch up beyond `revision`."""
        while self.target_revision <= revision:
            await self._next_question.wait()

    def lags(self, revision: int) -> list[str]:
        """The names of the watches that have not reached a revision, and of the parts that have work left."""
        behind = {position.resource for position in self._positions if position.revision < revision}
        watches = sorted(f'watch of {resource.qualified}' for resource in behind - self.aggregated)
        return watches + [name for name, has_work in self._work.items() if has_work()]
