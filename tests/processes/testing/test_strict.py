"""pytest's summary of what the clusters did not check, and `--kubeling-strict`."""

import os
import subprocess
import sys

import pytest

from tests.lab.localcluster import OFFLINE

TESTS = """
import subprocess

def test_command():
    pod = 'kctl run web --image=web && kctl wait --for=condition=Ready pod/web --timeout=90s'
    subprocess.run(['kctl', 'cluster', 'run', '--pods=simulated', 'sh', '-c', pod], check=True)

async def test_simulated(shared_cluster):
    await shared_cluster.kubectl('run', 'web', '--image=nginx')
    await shared_cluster.eventually('pod/web', 'Ready')

def test_stand_in(local_cluster):
    local_cluster.kctl('run', 'web', '--image=nginx')
    local_cluster.kctl('wait', '--for=condition=Ready', 'pod/web', '--timeout=90s')

def test_refused(local_cluster):
    local_cluster.kctl('run', 'web', '--image=nginx')
    message = 'jsonpath={.status.containerStatuses[0].state.waiting.message}'
    local_cluster.kctl('wait', f'--for={message}', 'pod/web', '--timeout=90s')
    assert 'uses no stand-ins' in local_cluster.kctl('get', 'pod/web', '-o', message)
"""


@pytest.mark.parametrize(
    ('options', 'code', 'said'),
    [
        ('-k stand_in', 0, '  stand-ins: a stand-in ran in place of the image (default/web)'),
        ('-k simulated -n 1 --kubeling-strict', 1, 'To accept them, add --kubeling-accept=simulated-pods'),
        ('--deselect test_it.py::test_stand_in --kubeling-strict --kubeling-accept=simulated-pods', 0, '%]\n3 passed'),
        ('-k command --kubeling-strict', 1, 'To accept them, add --kubeling-accept=simulated-pods'),
        ('--kubeling-accept=limits', 4, '--kubeling-accept: no gap is named "limits"'),
    ],
)
def test_the_summary_names_the_gaps_and_only_a_strict_run_fails_for_them(tmp_path, options, code, said):
    (tmp_path / 'test_it.py').write_text(TESTS)
    argv = [sys.executable, '-m', 'pytest', '-q', '-p', 'no:kubeling', '-p', 'kubeling.pytest_plugin', *options.split()]
    done = subprocess.run(argv, cwd=tmp_path, env=os.environ | OFFLINE, capture_output=True, text=True, check=False)
    output = done.stdout + done.stderr
    assert said in output
    assert 'failed' not in output
    assert done.returncode == code
