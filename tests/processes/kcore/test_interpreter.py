"""On a Python without an optional module, each way in gives one message that names it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab.localcluster import KCTL, OFFLINE

ROOT = Path(__file__).parents[3]
ALL = ('_ctypes', '_sqlite3', '_ssl', '_zstd', 'zlib')
SUITE = """
def test_without_kubeling(): pass
def test_cluster(cluster): pass
def test_local_cluster(local_cluster): pass
def test_local_store(local_store): pass
"""


@pytest.fixture
def run(tmp_path):
    """Run a command on a Python that was built without some modules, or has lost their shared libraries."""

    def run(argv, *, left_out=(), broken=(), **variables):
        site = tmp_path / 'site'
        site.mkdir(exist_ok=True)
        (site / 'sitecustomize.py').write_text(
            'import sys, importlib.machinery\n'
            f'sys.modules.update(dict.fromkeys({left_out!r}))\n'
            'class Broken:\n'
            '    def find_spec(self, name, *_):\n'
            f'        return importlib.machinery.ModuleSpec(name, self) if name in {broken!r} else None\n'
            '    def create_module(self, spec): raise ImportError("cannot open shared object file")\n'
            '    def exec_module(self, module): pass\n'
            'sys.meta_path.insert(0, Broken())\n'
        )
        path = os.pathsep.join(filter(None, (str(site), os.environ.get('PYTHONPATH'))))
        environment = {**os.environ, **OFFLINE, 'PYTHONPATH': path, **variables}
        return subprocess.run(argv, env=environment, cwd=tmp_path, capture_output=True, text=True, check=False)

    return run


@pytest.mark.parametrize('program', [KCTL, (sys.executable, '-m', 'kstore')], ids=['kctl', 'kstore'])
def test_a_program_names_all_that_is_missing(run, program):
    done = run([*program, '--version'], left_out=ALL)
    assert done.returncode == 1
    first, second = done.stderr.splitlines()
    assert first.startswith('Kubeling needs compression.zstd, ctypes, sqlite3, ssl, zlib, which this Python lacks: /')
    assert 'uv python install 3.' in second
    assert 'libzstd-dev libffi-dev' in second


@pytest.mark.parametrize(
    ('compiled', 'words'), [('_ssl', ['kstore', 'status', '--help']), ('_zstd', ['kctl', 'image', 'build', '--help'])]
)
def test_a_lost_shared_library_gets_the_same_message(run, compiled, words):
    done = run([sys.executable, '-m', *words], broken=(compiled,))
    assert done.returncode == 1
    assert f'{compiled[1:]}, which this Python lacks' in done.stderr
    assert 'Traceback' not in done.stderr


def test_a_complete_python_passes(run):
    done = run([sys.executable, '-m', 'kstore', 'status', '--help'])
    assert (done.returncode, done.stderr) == (0, '')


def test_the_python_api_raises_an_import_error(run):
    done = run([sys.executable, '-c', 'import kubeling.testing'], left_out=('_zstd',))
    assert 'ImportError: Kubeling needs compression.zstd, which' in done.stderr


def test_pytest_fails_only_the_tests_that_use_kubeling(run, tmp_path):
    (tmp_path / 'test_suite.py').write_text(SUITE)
    argv = [sys.executable, '-m', 'pytest', '-q', '-rN', '-p', 'kubeling.pytest_plugin', 'test_suite.py']
    done = run(argv, left_out=ALL[:-1], PYTEST_DISABLE_PLUGIN_AUTOLOAD='1')
    assert '1 passed, 3 errors' in done.stdout
    assert done.stdout.count('Kubeling needs compression.zstd, ctypes') == 3


def test_a_checkout_makes_no_environment_from_it(run, tmp_path):
    environment = tmp_path / 'environment'
    done = run([ROOT / 'scripts/up'], left_out=('_zstd',), PYTHON=sys.executable, KUBELING_VENV=str(environment))
    assert done.returncode == 1
    assert done.stderr.startswith('kubeling: Kubeling needs compression.zstd, which')
    assert not environment.exists()
