"""The supervisor's periodic work, and the fork in which it is done."""

import os
import signal

import pytest

from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork


def test_work_in_a_fork_returns_its_result_or_its_error_and_leaves_nothing_behind():
    seen = []
    assert in_a_fork(lambda: seen.append(1) or seen) == [1]
    assert seen == []
    with pytest.raises(FileNotFoundError):
        in_a_fork(lambda: os.stat('/no/such/file'))
    with pytest.raises(ClusterError, match='was killed'):
        in_a_fork(lambda: os.kill(os.getpid(), signal.SIGKILL))
