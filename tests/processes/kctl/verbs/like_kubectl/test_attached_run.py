"""`run` with -i, --attach and --rm, on a real node. kubectl passes the same tests."""

import os
import pty
import subprocess
import sys

import pytest

from kubeling.testing import Cluster
from tests.lab.localcluster import OFFLINE, OFFLINE_NODE
from tests.support.kubectl import KUBECTL

ON_HOST = '--overrides={"spec":{"hostNetwork":true,"terminationGracePeriodSeconds":0}}'


@pytest.fixture(scope='module')
def cluster():
    with Cluster(nodes=1, pods='process', settings={'node': OFFLINE_NODE}) as running:
        yield running


@pytest.fixture(params=['kctl', pytest.param('kubectl', marks=pytest.mark.needs('kubectl'))])
def run(request, cluster, tmp_path):
    program = [KUBECTL] if request.param == 'kubectl' else [sys.executable, '-m', 'kctl']
    env = os.environ | OFFLINE | {'KUBECONFIG': str(cluster.kubeconfig), 'HOME': str(tmp_path)}
    with cluster.isolated() as namespace:

        def call(*flags, script, **how):
            words = ['run', 'r', '--image=busybox', '--restart=Never', ON_HOST, *flags, '--', 'sh', '-c', script]
            argv = [*program, '-n', namespace, *words]
            return subprocess.run(argv, env=env, capture_output=True, text=True, check=False, timeout=90, **how)

        call.namespace = namespace
        yield call


def test_input_output_and_exit_code_are_those_of_the_container_and_the_pod_goes(run, cluster):
    done = run('-i', '--rm', script='read a; echo "out $a"; echo err >&2; cat; exit 3', input='one\ntwo\n')
    assert (done.returncode, done.stdout) == (3, f'out one\ntwo\npod "r" deleted from {run.namespace} namespace\n')
    assert 'err\n' in done.stderr
    assert f'pod {run.namespace}/r terminated (Error)' in done.stderr
    assert cluster.kubectl('get', 'pods', '-n', run.namespace, '-o', 'name') == ''


def test_the_output_of_a_program_that_ends_at_once_is_not_lost(run):
    done = run('--attach', '--quiet', script='echo quick')
    assert (done.returncode, done.stdout) == (0, 'quick\n')


def test_a_terminal_here_gives_the_container_one(run):
    here, there = pty.openpty()
    try:
        os.write(here, b'go\n')
        assert run('-it', script='read a; test -t 0 && exit 5', stdin=there).returncode == 5
    finally:
        os.close(here)
        os.close(there)
