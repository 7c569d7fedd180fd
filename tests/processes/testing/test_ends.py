"""A project with a file that shadows a module of Python, and a test run that is killed."""

import signal

import psutil
import pytest

from tests.support.testing.leftovers import processes_below
from tests.support.testing.own_cluster import project

__all__ = ['project']

REAL_PODS = """
    import pytest

    def test_local(local_cluster):
        assert local_cluster.kctl('get', 'nodes', '-o', 'name') == 'node/node-1\\n'

    @pytest.mark.kubeling(pods='process', nodes=1)
    def test_process(cluster, monkeypatch):
        monkeypatch.setattr('shutil.which', lambda *_, **__: None)  # so that kctl stands in for kubectl
        assert cluster.kubectl('get', 'nodes', '-o', 'name') == 'node/node-1\\n'
"""
KILLED = """
    import os, signal

    def test_it(cluster):
        with cluster.run(['sh', '-c', 'trap "" TERM; sleep 4242 & touch began; wait']):
            cluster.eventually(lambda: os.path.exists('began'))
            os.kill(os.getpid(), signal.{})
"""


def test_our_processes_import_nothing_from_the_working_directory(project):
    project.write({'operator.py': 'raise ImportError("the project\'s own")', 'tests/test_it.py': REAL_PODS})
    outcome = project.pytest()
    assert outcome.passed == {'local', 'process'}, outcome.text


@pytest.mark.parametrize('name', ['SIGTERM', pytest.param('SIGKILL', marks=pytest.mark.repetition)])
def test_a_killed_run_leaves_no_command_and_the_next_run_removes_its_folders(project, name):
    project.write({'test_it.py': KILLED.format(name), 'test_next.py': 'def test_it(cluster): pass'})
    kept = project.temporary / 'kubeling-of-another-program'
    kept.mkdir()
    with project.started('-m', 'pytest', '-p', 'kubeling.pytest_plugin', 'test_it.py') as killed:
        assert killed.wait() == -signal.Signals[name]
    _, left = psutil.wait_procs(processes_below(project.temporary), timeout=60)
    assert [process.info['cmdline'] for process in left] == []
    assert len(list(project.temporary.glob('kubeling-*'))) > 1
    assert project.pytest('test_next.py').code == 0
    assert list(project.temporary.glob('kubeling-*')) == [kept]
    assert project.kubeconfig.exists()
