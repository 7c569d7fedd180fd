"""The fault-injection script of the README, in short form."""

from __future__ import annotations

import re
import subprocess
import sys

import pytest

from scripts.localcluster import ROOT

pytestmark = pytest.mark.e2e


def test_a_store_under_faults_loses_no_acknowledged_write():
    argv = [sys.executable, '-m', 'scripts.chaos', '--seconds', '5', '--seed', '1']
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert done.stdout.endswith('clean (seed 1)\n')
    assert int(re.search(r'^faults (\d+)', done.stdout, re.MULTILINE)[1]) > 0
