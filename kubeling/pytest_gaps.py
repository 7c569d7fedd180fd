"""The part of the pytest plugin that says what the test clusters did not check, and fails a strict run for it.

pytest loads it in every run, so it imports `kubeling.gaps` only once an option or a cluster needs that.
"""

import sys
import tempfile
from dataclasses import asdict
from pathlib import Path
from typing import Any

import pytest

ACCEPT = '--kubeling-accept'
_FROM_WORKER = 'kubeling_gaps'
"""The key under which a worker of pytest-xdist sends its report to the controller."""


def add_options(parser: pytest.Parser) -> None:
    group = parser.getgroup('kubeling')
    group.addoption(
        '--kubeling-strict',
        action='store_true',
        help='Use no stand-ins, and fail if a cluster left something unchecked. See `kctl help strict`.',
    )
    group.addoption(
        ACCEPT, action='append', default=[], metavar='GAP,...', help='Neither report these gaps nor fail for them.'
    )


class GapPlugin:
    """The hooks of one pytest run."""

    def __init__(self, config: pytest.Config) -> None:
        """Pass the options on to the test clusters. Raises pytest.UsageError."""
        self._summary: list[str] = []
        self._collection: Path | None = None
        is_strict = config.getoption('kubeling_strict')
        accepted = config.getoption('kubeling_accept')
        if not (is_strict or accepted or _is_in_use()):
            return
        from kubeling.gaps import TEST_CLUSTERS, GapPolicy, GapReport, parse_names  # noqa: PLC0415

        try:
            policy = GapPolicy(is_strict, parse_names(accepted))
        except ValueError as e:
            raise pytest.UsageError(f'{ACCEPT}: {e}') from None
        # A process can have several runs, as with `pytest.main`. None may inherit the state of another.
        patch = pytest.MonkeyPatch()
        config.add_cleanup(patch.undo)
        patch.setattr(TEST_CLUSTERS, 'policy', policy)
        patch.setattr(TEST_CLUSTERS, 'report', GapReport())
        if is_strict:
            self._reach_child_processes(config, patch)

    def _reach_child_processes(self, config: pytest.Config, patch: pytest.MonkeyPatch) -> None:
        """Extend a strict run to the clusters that tests start with a command, such as `kind create cluster`."""
        from kcore.contracts.gaps import GAP_DIRECTORY_VARIABLE  # noqa: PLC0415
        from kubeling.gaps import TEST_CLUSTERS, new_collection  # noqa: PLC0415

        folder = tempfile.TemporaryDirectory(prefix='kubeling-')
        config.add_cleanup(folder.cleanup)
        self._collection = new_collection(Path(folder.name))
        patch.setenv(GAP_DIRECTORY_VARIABLE, str(self._collection))
        for name, value in TEST_CLUSTERS.policy.variables().items():
            patch.setenv(name, value)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        """Add the report of a worker of pytest-xdist. A worker that has crashed sends none, and fails the run."""
        fields = getattr(node, 'workeroutput', {}).get(_FROM_WORKER)
        if fields:
            from kubeling.gaps import TEST_CLUSTERS, GapReport  # noqa: PLC0415

            TEST_CLUSTERS.report.add(GapReport(**fields))

    @pytest.hookimpl(trylast=True)  # the clusters of the session's fixtures must have ended
    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if not _is_in_use():
            return
        from kcore.env import RealDisk  # noqa: PLC0415
        from kubeling.gaps import TEST_CLUSTERS  # noqa: PLC0415

        if self._collection:
            TEST_CLUSTERS.report.add_collection(RealDisk(), self._collection)
        to_controller = getattr(session.config, 'workeroutput', None)
        if to_controller is not None:
            to_controller[_FROM_WORKER] = asdict(TEST_CLUSTERS.report)
            return
        self._summary = TEST_CLUSTERS.policy.summary(TEST_CLUSTERS.report, ACCEPT)
        if TEST_CLUSTERS.policy.fails(TEST_CLUSTERS.report) and session.exitstatus == pytest.ExitCode.OK:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: Any) -> None:
        if self._summary:
            terminalreporter.section('Kubeling', yellow=True)
            terminalreporter.line('\n'.join(self._summary))


def _is_in_use() -> bool:
    """Whether this process may have gaps. Every test cluster imports their module."""
    return 'kubeling.gaps' in sys.modules
