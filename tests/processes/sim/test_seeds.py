"""The command that runs further seeds of the simulations."""

import subprocess
import sys

from tests.support.paths import ROOT


def test_the_seeds_run_in_worker_processes():
    command = [sys.executable, '-m', 'tests.sim', '--only=raft', '--seeds=3', '--jobs=2']
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert '3 seeds (raft 3)' in done.stderr
