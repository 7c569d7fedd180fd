"""`cluster.faults`: errors, delays and broken watches of the API."""

from __future__ import annotations

from collections.abc import Callable
from typing import Self, Unpack

from kapi.faults.engine import Faults
from kapi.faults.rule import Match, Rule, WatchFault
from kapi.server.service import ApiServer
from kubeling.testing.calls import Filter, match_of
from kubeling.testing.clock import Duration, seconds
from kubeling.testing.errors import as_usage


class Fault:
    """The handle of a fault rule that a test has added. As a context manager, it is removed at the end of the block."""

    def __init__(self, engine: Faults, rule: Rule) -> None:
        self._engine = engine
        self._rule = rule

    @property
    def injected(self) -> int:
        return self._rule.injected

    def remove(self) -> None:
        self._engine.remove(self._rule)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.remove()


class ApiFaults:
    """Injects faults into a test cluster's API server.

    Rules apply to every client, the built-in controllers included, but not to helpers such as `cluster.get`.
    """

    def __init__(self, server: Callable[[], ApiServer], check: Callable[[Match], None] = lambda _: None) -> None:
        self._server = server
        self._check = check
        self._added: list[Fault] = []

    def add(
        self,
        *,
        status: int = 0,
        applied: bool = False,
        delay: Duration = 0,
        watch: WatchFault | None = None,
        probability: float = 1.0,
        skip: int = 0,
        count: int | None = None,
        **selection: Unpack[Filter],
    ) -> Fault:
        """Add a fault rule. `kapi.faults.rule.Rule` describes the arguments."""
        server = self._server()
        with as_usage():
            rule = Rule(match_of(selection), status, applied, seconds(delay), watch, probability, skip, count)
        self._check(rule.match)
        server.faults.add(rule)
        self._added.append(Fault(server.faults, rule))
        return self._added[-1]

    def clear(self) -> None:
        while self._added:
            self._added.pop().remove()
