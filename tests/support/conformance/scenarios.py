"""Many conformance tests in the time of the slowest: scenarios that run at once on one cluster.

A scenario is a coroutine that mostly waits for pods. All selected scenarios of a module or package run when the first
is asked for; a test then looks at how its own went.
"""

import asyncio
import functools
import inspect
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import pytest

from tests.support import loops
from tests.support.clusters import LocalCluster
from tests.support.conformance.pods import World, open_world
from tests.support.needs import is_met
from tests.support.skipping import needs_of

Scenario = Callable[[World, str], Awaitable[Any]]
Ends = Mapping[Any, BaseException | None]
AT_ONCE = 20


def selected(request: pytest.FixtureRequest) -> list[pytest.Function]:
    """The tests in the requested fixture's scope that use it and that this run neither leaves out nor skips."""
    return [
        item
        for item in request.session.items
        if request.node in item.listchain()
        and request.fixturename in item.fixturenames
        and all(map(is_met, needs_of(item)))
    ]


async def at_once(runs: Mapping[Any, Callable[[], Awaitable[Any]]]) -> dict[Any, Any]:
    """Run the coroutines concurrently, and return what each returned or raised."""
    limit = asyncio.Semaphore(AT_ONCE)

    async def one(run: Callable[[], Awaitable[Any]]) -> Any:
        async with limit:
            return await run()

    return dict(zip(runs, await asyncio.gather(*map(one, runs.values()), return_exceptions=True), strict=True))


def judge(end: object) -> None:
    if isinstance(end, BaseException):
        raise AssertionError(f'{type(end).__name__}: {end}') from end


def together(body: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Makes a test a scenario. It may take its parameters, `world` and `tmp_path`; `ends` must call `run_together`."""

    @functools.wraps(body)
    def test(request: pytest.FixtureRequest, ends: Ends, **_: object) -> None:
        judge(ends[request.node])

    names = ['request', 'ends', *(n for n in inspect.signature(body).parameters if n not in {'world', 'tmp_path'})]
    test.__signature__ = inspect.Signature([inspect.Parameter(n, inspect.Parameter.KEYWORD_ONLY) for n in names])
    return test


def run_together(request: pytest.FixtureRequest, cluster: LocalCluster) -> Ends:
    """Run the scenarios in the scope of the fixture `ends`. Each test gets a namespace of its own."""

    async def run(item: pytest.Function) -> None:
        body = inspect.unwrap(item.function)
        arguments = dict(item.callspec.params) if hasattr(item, 'callspec') else {}
        if 'tmp_path' in inspect.signature(body).parameters:
            arguments['tmp_path'] = request.getfixturevalue('tmp_path_factory').mktemp('scenario')
        async with open_world(cluster) as world:
            await body(world, **arguments)

    return loops.run(at_once({item: functools.partial(run, item) for item in selected(request)}))


class Scenarios:
    """A table of scenarios that share a namespace. Each uses its own name for all that it makes."""

    def __init__(self) -> None:
        self._by_name: dict[str, Scenario] = {}
        self._needs: dict[str, tuple[str, ...]] = {}

    def add(self, *names: str, needs: tuple[str, ...] = ()) -> Callable[[Scenario], Scenario]:
        """Register a scenario under the names of the upstream tests that it re-expresses."""

        def add(run: Scenario) -> Scenario:
            self._by_name.update(dict.fromkeys(names, run))
            self._needs.update(dict.fromkeys(names, needs))
            return run

        return add

    def rows(self) -> list[Any]:
        return [
            pytest.param(name, id=name, marks=[pytest.mark.conformance(name), pytest.mark.needs(*needs)])
            for name, needs in self._needs.items()
        ]

    def run(self, request: pytest.FixtureRequest, cluster: LocalCluster) -> Ends:
        runs = dict.fromkeys(self._by_name[item.callspec.params['name']] for item in selected(request))

        async def main() -> Ends:
            async with open_world(cluster) as world:
                return await at_once({run: functools.partial(run, world, f's{n}') for n, run in enumerate(runs)})

        return loops.run(main())

    def judge(self, ends: Ends, name: str) -> None:
        judge(ends[self._by_name[name]])
