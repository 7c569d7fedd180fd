"""A seed gives the same run in another process."""

import os
import subprocess
import sys

from kubeling.testing import run
from tests.support.testing.day import day


def test_a_day_replays_from_its_seed_in_another_process():
    argv = [sys.executable, '-m', 'tests.support.testing.day', '7']
    env = {**os.environ, 'PYTHONHASHSEED': 'random'}
    here = run(day(7))
    assert subprocess.check_output(argv, env=env, text=True).splitlines() == here
    text = '\n'.join(here)
    assert text.count(' create jobs.batch/') == 4
    assert text.count(' create replicasets.apps/') == 2
    for event in ('New size: 4', 'New size: 1', 'TaintManagerEviction', 'Rebooted'):
        assert event in text
