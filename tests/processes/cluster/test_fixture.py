"""The fixture `local_cluster`, used in a test outside this project."""

import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest

from tests.lab.localcluster import OFFLINE
from tests.support.paths import ROOT

THEIRS = """
import os, signal

def test_mine(local_cluster):
    assert local_cluster.kctl("get", "nodes", "-o", "name") == "node/node-1\\n"
    print("DATA", local_cluster.data)

def test_killed(local_cluster):
    if os.environ.get("KILL"):
        os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.parametrize('kill', ['', 'yes'])
def test_a_test_gets_a_cluster_that_does_not_outlive_it(tmp_path: Path, kill: str) -> None:
    (tmp_path / 'test_theirs.py').write_text(THEIRS)
    environment = {**os.environ, **OFFLINE, 'KILL': kill, 'PYTHONPATH': str(ROOT), 'TMPDIR': str(tmp_path)}
    argv = [
        sys.executable,
        *('-m', 'pytest'),
        '-q',
        '-s',
        *('-p', 'no:cacheprovider'),
        str(tmp_path),
    ]
    done = subprocess.run(argv, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False, timeout=110)
    assert done.returncode == (-9 if kill else 0), done.stdout
    data = done.stdout.partition('DATA ')[2].split()[0]
    assert data.startswith(str(tmp_path))
    mine = [p for p in psutil.process_iter(['cmdline']) if data in ' '.join(p.info['cmdline'] or ())]
    assert psutil.wait_procs(mine, timeout=30)[1] == []
    assert kill or not Path(data).exists()
