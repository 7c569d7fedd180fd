"""The suites of the example operators, run as their users would run them."""

import os
import subprocess
import sys

import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.paths import ROOT
from tests.support.testing.options import AS_A_USER


@pytest.mark.timeout(400)
def test_the_suites_of_the_example_operators_pass():
    env = {name: value for name, value in os.environ.items() if not name.startswith('PYTEST_')} | OFFLINE
    argv = [sys.executable, '-m', 'pytest', 'examples/operators', '--timeout=120', *AS_A_USER]
    done = subprocess.run(argv, cwd=ROOT, env=env, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert 'skipped' not in done.stdout
