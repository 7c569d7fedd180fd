"""A node's list of gaps, as a strict run judges it."""

from pathlib import Path

from kcore.contracts.gap_recorder import GapRecorder
from kcore.env import Env
from kubeling.gaps import GapPolicy, GapReport


class NodeGaps:
    def __init__(self, data: Path) -> None:
        self._env = Env.real()
        self._data = data
        self.recorder = GapRecorder(self._env, data / 'node-1')

    def summary(self) -> str:
        """What a run prints at its end."""
        return '\n'.join(GapPolicy().summary(self._report(), '--accept'))

    def failures(self) -> str:
        """The summary if a strict run fails; else empty."""
        return self.summary() if GapPolicy(is_strict=True).fails(self._report()) else ''

    def _report(self) -> GapReport:
        report = GapReport()
        report.add_cluster(self._env.disk, self._data)
        return report


def assert_reported(gaps: NodeGaps, words: str) -> None:
    """Assert that a strict run fails with these words, or that it passes if there are none."""
    failures = gaps.failures()
    assert words in failures if words else not failures, failures
