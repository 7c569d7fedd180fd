"""The pytest plugin is loaded by every project that has Kubeling installed, and must not disturb any of them."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from kubeling.packages import PACKAGES
from tests.support.paths import ROOT

OLD = {
    'pytest 6': 'del pytest.StashKey, pytest.FixtureDef, pytest.Parser, pytest.Config, pytest.TestReport',
    'pluggy 1.0': 'marker = pytest.hookimpl\n'
    'pytest.hookimpl = lambda optionalhook=False, hookwrapper=False, tryfirst=False, trylast=False: '
    'marker(hookwrapper=hookwrapper, tryfirst=tryfirst, trylast=trylast)',
}
"""Code that makes the installed pytest lack what these old releases lack."""
OTHER_PLUGIN = """
import pytest

@pytest.fixture
def cluster():
    return 'their own'
"""
THEIR_TESTS = """
import sys

def test_their_fixture(cluster):
    assert cluster == 'their own'
    ours = {name for name in sys.modules if name.startswith(('kubeling.', 'kctl', 'kcore'))}
    assert ours == {'kubeling.packages', 'kubeling.pytest_gaps', 'kubeling.pytest_plugin', 'kubeling.seeds'}
"""
NOT_REWRITTEN = """
from importlib.machinery import SourceFileLoader
from importlib.util import find_spec

def test_only_their_assertions_are_rewritten():
    names = ['other', *{modules}]
    assert [name for name in names if not isinstance(find_spec(name).loader, SourceFileLoader)] == ['other']
"""


def run(folder: Path, plugin: str, tests: str) -> str:
    """Run pytest with another plugin, which is loaded before ours."""
    (folder / 'other.py').write_text(plugin)
    (folder / 'test_it.py').write_text(tests)
    env = {name: value for name, value in os.environ.items() if not name.startswith('PYTEST_')}
    env |= {'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', 'PYTHONPATH': str(ROOT)}
    argv = [sys.executable, '-m', 'pytest', '-q', '-rN', '-W', 'error', '-p', 'other', '-p', 'kubeling.pytest_plugin']
    done = subprocess.run(argv, cwd=folder, env=env, capture_output=True, text=True, check=False)
    return done.stdout + done.stderr


def test_another_plugins_fixture_named_cluster_wins(tmp_path: Path) -> None:
    assert run(tmp_path, OTHER_PLUGIN, THEIR_TESTS).splitlines()[-1].startswith('1 passed in ')


@pytest.mark.parametrize('release', OLD)
def test_with_an_old_release_only_our_fixtures_fail_and_say_why(tmp_path: Path, release: str) -> None:
    said = run(tmp_path, OTHER_PLUGIN + OLD[release], THEIR_TESTS + 'def test_ours(shared_cluster): pass')
    assert said.splitlines()[-1].startswith('1 passed, 1 error in '), said
    assert said.count("Kubeling's fixtures need pytest 7 and pluggy 1.2") == 1


def test_pytest_uses_the_bytecode_of_our_installed_packages(tmp_path: Path) -> None:
    """pytest marks the packages of a plugin's distribution for rewriting, as the other plugin does here."""
    marking = f'import pytest\npytest.register_assert_rewrite(*{PACKAGES})'
    modules = ['kubeling.store' if package == 'kubeling' else package for package in PACKAGES]
    said = run(tmp_path, marking, NOT_REWRITTEN.format(modules=modules))
    assert said.splitlines()[-1].startswith('1 passed in '), said
