"""A pytest plugin that updates `tests/cpu-times.tsv`: `sudo ./scripts/test --job NAME -p tests.support.record_cpu`.

Each worker gets a cgroup, because that also counts the CPU time of daemons, which are no longer the worker's children.
A shared fixture counts for the first file that uses it.
"""

import os
import time
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path

import psutil
import pytest

from tests.support import cpu_times
from tests.support.cpu_times import Cost

OTHER_SELECTIONS = ('full', 'rest', 'keyword', 'markexpr', 'lf', 'ignore', 'ignore_glob', 'deselect', 'collectonly')
"""The options with which a run has other tests than its job."""


def pytest_configure(config: pytest.Config) -> None:
    if hasattr(config, 'workerinput'):
        config.pluginmanager.register(_Worker(config))
        return
    names_paths = config.args_source != pytest.Config.ArgsSource.TESTPATHS
    if names_paths or any(map(config.getoption, OTHER_SELECTIONS)):
        raise pytest.UsageError('CPU times are recorded for one whole job, or for the quick tests')
    if not config.getoption('numprocesses', 0) or not os.access(_own_cgroup(), os.W_OK):
        raise pytest.UsageError('recording CPU times needs workers, and the permission to make cgroups: try sudo')
    config.pluginmanager.register(_Controller(config))


def _own_cgroup() -> Path:
    mounts = [mount.mountpoint for mount in psutil.disk_partitions(all=True) if mount.fstype == 'cgroup2']
    if not mounts:
        raise pytest.UsageError('recording CPU times needs cgroup v2')
    return Path(mounts[0], Path('/proc/self/cgroup').read_text().rpartition('0::/')[2].strip())


class _Worker:
    """Measures the tests of one worker."""

    def __init__(self, config: pytest.Config) -> None:
        self._cgroup = _own_cgroup() / f'pytest-{os.getpid()}'
        self._cgroup.mkdir()
        (self._cgroup / 'cgroup.procs').write_text(str(os.getpid()))
        self._tests: list[tuple[str, float, float]] = []
        config.workeroutput['measured_tests'] = self._tests

    def _cpu_s(self) -> float:
        counters = dict(line.split() for line in (self._cgroup / 'cpu.stat').read_text().splitlines())
        return int(counters['usage_usec']) / 1e6

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
        cpu_s = self._cpu_s()
        began = time.monotonic()
        result = yield
        self._tests.append((item.nodeid.partition('::')[0], self._cpu_s() - cpu_s, time.monotonic() - began))
        return result

    def pytest_unconfigure(self) -> None:
        """Remove the cgroup, which must be empty for that."""
        for pid in (self._cgroup / 'cgroup.procs').read_text().split():
            (self._cgroup.parent / 'cgroup.procs').write_text(pid)
        self._cgroup.rmdir()


class _Controller:
    """Adds up the workers' measurements, and replaces the job's rows if all its tests have passed."""

    def __init__(self, config: pytest.Config) -> None:
        self._job = config.getoption('job') or cpu_times.QUICK
        self._costs: defaultdict[tuple[str, str], Cost] = defaultdict(Cost)

    def pytest_testnodedown(self, node) -> None:
        for file, cpu_s, wall_s in getattr(node, 'workeroutput', {}).get('measured_tests', ()):
            self._costs[self._job, file] = self._costs[self._job, file].plus(Cost(1, cpu_s, wall_s))

    def pytest_sessionfinish(self, session: pytest.Session, exitstatus: int) -> None:
        if exitstatus == pytest.ExitCode.OK:
            checkout = session.config.rootpath
            others = {key: cost for key, cost in cpu_times.read(checkout).items() if key[0] != self._job}
            cpu_times.write(checkout, others | self._costs)
