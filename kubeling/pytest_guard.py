"""The part of the pytest plugin that keeps a test with a cluster fixture away from the user's own cluster.

The guard begins before the test's first fixture, and ends after its last. Other tests run without it.
It is loaded for the first such test, and in the controller of pytest-xdist, which needs no cluster.
"""

import sys
from collections.abc import Generator, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

import pytest

_GUARDING = 'kubeling.testing.guarding'
_FROM_WORKER = 'kubeling_refusals'
"""The key under which a worker of pytest-xdist sends its late refusals to the controller."""


class Use(NamedTuple):
    """Which clusters a test uses."""

    has_cluster: bool = False
    has_local_cluster: bool = False
    """Whether that fixture is to be the default of the clients."""
    is_allowed: bool = False
    """Whether it means to reach the user's own cluster."""


class GuardPlugin:
    """The hooks of one pytest run."""

    def __init__(self, first_environment: Mapping[str, str]) -> None:
        self._first_environment = first_environment
        self.use = Use()
        self._blocks = ExitStack()
        self._permission = ExitStack()
        self._local_kubeconfig: Path | None = None
        self._late: list[str] = []

    def switch(self, use: Use) -> None:
        """Set up the process for a test or a fixture that uses these clusters."""
        if use == self.use:
            return
        from kubeling.testing import guarding  # noqa: PLC0415

        self.use = use
        self._permission.close()
        if use.is_allowed:
            self._permission.enter_context(guarding.own_cluster_allowed())
        with self._blocks, ExitStack() as new:  # the old blocks end last, so that no thread finds a gap
            if use.has_cluster:
                new.enter_context(guarding.guarded(earlier=self._first_environment))
            self._blocks = new.pop_all()
            self._point_at_local_cluster()
        guarding.bind_context()

    def leave(self) -> None:
        """Set up the process for code that uses no cluster."""
        self.switch(Use())

    @contextmanager
    def with_local_cluster(self, kubeconfig: Path) -> Iterator[None]:
        """During the block, point the clients at this cluster in each test that uses it."""
        self._local_kubeconfig = kubeconfig
        try:
            self._point_at_local_cluster()
            yield
        finally:
            self._local_kubeconfig = None

    def _point_at_local_cluster(self) -> None:
        if self.use.has_local_cluster and self._local_kubeconfig:
            from kubeling.testing.clients.selection import pointing_at  # noqa: PLC0415

            self._blocks.enter_context(pointing_at(self._local_kubeconfig))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_setup(self) -> Generator[None, Any]:
        _fail_for_refusals((yield))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_call(self) -> Generator[None, Any]:
        _fail_for_refusals((yield))

    @pytest.hookimpl(hookwrapper=True)
    def pytest_runtest_teardown(self) -> Generator[None, Any]:
        _fail_for_refusals((yield))
        self.leave()

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        self._late += getattr(node, 'workeroutput', {}).get(_FROM_WORKER, ())

    @pytest.hookimpl(trylast=True)  # the fixtures of an interrupted run must have ended
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        self.leave()
        if _GUARDING in sys.modules:
            self._late += sys.modules[_GUARDING].take_late_refusals()
        to_controller = getattr(session.config, 'workeroutput', None)
        if to_controller is not None:
            to_controller[_FROM_WORKER] = self._late
        elif self._late and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._late:
            terminalreporter.section('Kubeling: the run fails', red=True)
            terminalreporter.line('Code that outlived its test tried to reach your own cluster. Kubeling refused')
            for attempt in self._late:
                terminalreporter.line(f'  {attempt}')
            terminalreporter.line('Stop each thread and process before its test ends. See `kctl help own-cluster`.')


def _fail_for_refusals(outcome: Any) -> None:
    """Fail this phase of a test if the guard has refused something, even if the test has swallowed the error."""
    if _GUARDING in sys.modules:
        try:
            sys.modules[_GUARDING].raise_refusals(outcome.excinfo and outcome.excinfo[1])
        except Exception as e:
            outcome.force_exception(e)
