"""`cluster.faults`: errors, delays and broken watches of the API."""

from collections.abc import Callable
from datetime import datetime
from functools import partial
from typing import Self, Unpack

from kapi.faults.engine import FaultInjector
from kapi.faults.rule import FaultRule, RequestMatch, WatchFault
from kapi.server.service import ApiServer
from kubeling.testing.calls import Filter, match_of
from kubeling.testing.clock import Duration, called, seconds
from kubeling.testing.errors import UsageError, as_usage


class Fault:
    """The handle of a fault rule that a test has added. As a context manager, it is removed at the end of the block."""

    def __init__(self, engine: FaultInjector, rule: FaultRule) -> None:
        self._engine = engine
        self._rule = rule
        self.revision = 0
        """The store's revision at the first injected fault, or 0. Writes with a higher one followed the fault."""
        self.time: datetime | None = None
        """The cluster's time at the first injected fault."""

    @property
    def matched(self) -> int:
        """How many requests or events the rule has matched, the skipped ones included."""
        return self._rule.matched

    @property
    def injected(self) -> int:
        """How many faults the rule has injected. With 0, the test has not reached its fault."""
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

    def __init__(
        self,
        server: Callable[[], ApiServer],
        check: Callable[[RequestMatch], None] = lambda _: None,
        fail: Callable[[Exception], None] | None = None,
    ) -> None:
        """`check` gets the selection of each new rule, and `fail` the errors of their hooks."""
        self._fail = fail
        self._server = server
        self._check = check
        self._added: list[Fault] = []

    @property
    def revision(self) -> int:
        """The store's present revision, to which `add(revision=...)` can later take a client back."""
        cache = self._server().cache
        return max(cache.revision, cache.written)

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
        effective: bool = False,
        conflict: bool = False,
        revision: int = 0,
        then: Callable[[], object] | None = None,
        **selection: Unpack[Filter],
    ) -> Fault:
        """Add a fault rule. `kapi.faults.rule.FaultRule` describes the arguments."""
        server = self._server()
        if revision > self.revision:
            raise UsageError(f'revision {revision} is not in the past: the cluster is at {self.revision}')
        with as_usage():
            rule = FaultRule(
                match_of(selection),
                status=status,
                applied=applied,
                delay_s=seconds(delay),
                watch=watch,
                probability=probability,
                skip=skip,
                count=count,
                effective=effective,
                conflict=conflict,
                revision=revision,
                then=partial(self._call, then) if then else None,
            )
        self._check(rule.match)
        fault = Fault(server.faults, rule)
        rule.on_first = partial(self._stamp, fault)
        server.faults.add(rule)
        self._added.append(fault)
        return fault

    def _stamp(self, fault: Fault) -> None:
        fault.revision = self.revision
        fault.time = self._server().env.clock.wall()

    async def _call(self, hook: Callable[[], object]) -> None:
        """Call a test's function. Its error fails the test, and not the request."""
        try:
            await called(hook)
        except Exception as e:
            if self._fail is None:
                raise
            self._fail(e)

    def clear(self) -> None:
        while self._added:
            self._added.pop().remove()
