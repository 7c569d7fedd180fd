"""A pytest plugin that decides which worker runs which tests, and in which order."""

from collections import defaultdict

import pytest
from xdist.remote import Producer
from xdist.scheduler import LoadScopeScheduling
from xdist.workermanage import WorkerController

from tests.support import cpu_times
from tests.support.cpu_times import Cost

ONE_WORKER = ('tests/processes/cluster/shared/', 'tests/processes/containers/', 'tests/processes/conformance/node/')
"""The tests of each of these folders share one fixture."""
ANY_WORKER = ('tests/servers/sim/', 'tests/processes/cluster/test_machines.py')
"""These tests are long and share no fixture, so those of one file may run on several workers."""


class _ByFixtures(LoadScopeScheduling):
    """Sends tests that share expensive fixtures to one worker. With pytest 9.2, xdist's own groups have no effect.

    The longest groups begin first. Otherwise one of them would run alone at the end.
    """

    def __init__(self, config: pytest.Config, log: Producer) -> None:
        super().__init__(config, log)
        self._costs: defaultdict[str, Cost] = defaultdict(Cost)
        """The recorded cost of each file in this job, or in all jobs if the run names none."""
        for (job, file), cost in cpu_times.read(config.rootpath).items():
            if config.getoption('job') in (job, None):
                self._costs[file] = self._costs[file].plus(cost)
        self._is_sorted = False

    def _split_scope(self, nodeid: str) -> str:
        if nodeid.startswith(ANY_WORKER):
            return nodeid
        return next(filter(nodeid.startswith, ONE_WORKER), nodeid.partition('::')[0])

    def _assign_work_unit(self, node: WorkerController) -> None:
        if not self._is_sorted:  # `schedule` fills the queue and assigns the first groups in one call
            self._is_sorted = True
            for scope in sorted(self.workqueue, key=self._seconds, reverse=True):
                self.workqueue.move_to_end(scope)
        super()._assign_work_unit(node)

    def _seconds(self, scope: str) -> float:
        """The expected time of a group. Each of its tests counts with the mean time of a test in its file."""
        costs = (self._costs[nodeid.partition('::')[0]] for nodeid in self.workqueue[scope])
        return sum(cost.wall_s / cost.tests for cost in costs if cost.tests)


def pytest_xdist_make_scheduler(config: pytest.Config, log: Producer) -> LoadScopeScheduling:
    return _ByFixtures(config, log)
