"""What `scripts/bootstrap.py` asks of pip on which system, and where it installs."""

import platform
import shutil
import subprocess
import sys
import tomllib
import venv
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

import pytest

from tests.support.paths import ROOT


@pytest.fixture
def script(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ModuleType:
    """The script in an empty checkout on a supported system. It notes its commands in `ran` instead of running them."""
    (tmp_path / 'scripts/locks').mkdir(parents=True)
    (tmp_path / 'requirements.lock').write_text('a==1')
    (tmp_path / 'scripts/locks/quick.lock').write_text('a==1\nb==1')
    (tmp_path / 'scripts/locks/dev.lock').write_text('a==1\nb==1\nc==1')
    venv.create(tmp_path / 'envs' / 'other', with_pip=False, symlinks=True)
    monkeypatch.setenv('KUBELING_VENV', 'envs/other/')
    spec = spec_from_file_location('bootstrap', shutil.copy(ROOT / 'scripts' / 'bootstrap.py', tmp_path / 'scripts'))
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    module.ran = []
    module.run = lambda argv, _: module.ran.append(argv)
    monkeypatch.setattr(module.subprocess, 'call', lambda *_, **__: 0)
    monkeypatch.setattr(platform, 'libc_ver', lambda: ('glibc', '2.28'))
    monkeypatch.setattr(platform, 'machine', lambda: 'aarch64')
    monkeypatch.setattr(sys, 'abiflags', '')
    return module


def test_wheels_are_installed_once_into_the_directory_that_kubeling_venv_names(
    script: ModuleType, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    script.ensure('--dev')
    script.ensure('--quick')
    script.ensure('')
    [pip] = script.ran
    assert pip[0] == str(tmp_path / 'envs' / 'other' / 'bin' / 'python')
    assert '--only-binary' in pip
    assert '!' not in capsys.readouterr().err
    assert (tmp_path / 'envs' / 'other.lock').exists()
    assert not list(tmp_path.glob('.venv*'))


def test_the_quick_tests_install_less_and_the_other_tests_add_the_rest(script: ModuleType) -> None:
    for option in ('--quick', '', '--quick', '--dev'):
        script.ensure(option)
    assert [Path(pip[-1]).name for pip in script.ran] == ['quick.lock', 'dev.lock']


@pytest.mark.parametrize(
    ('function', 'answer', 'named'),
    [
        ('libc_ver', ('', ''), 'a Linux without glibc'),
        ('libc_ver', ('glibc', '2.9'), 'glibc 2.9'),
        ('machine', 'riscv64', 'Linux on riscv64'),
        ('python_implementation', 'PyPy', 'PyPy'),
    ],
)
def test_an_unsupported_system_is_reported_and_may_build_from_source(
    script, monkeypatch, capsys, *, function, answer, named
):
    monkeypatch.setattr(platform, function, lambda: answer)
    script.ensure('')
    assert f'and this is {named}.' in capsys.readouterr().err
    assert '--only-binary' not in script.ran[0]


def test_an_environment_of_another_python_is_made_again(script, tmp_path, monkeypatch):
    python = tmp_path / 'envs/other/bin/python'
    python.unlink()
    python.write_text(f'#!/bin/sh\nexec {sys.executable} -c "import sys; sys.version_info = (3, 11); $2"\n')
    python.chmod(0o755)
    monkeypatch.setattr(script.subprocess, 'call', lambda argv, **_: subprocess.run(argv, check=False).returncode)

    def run(argv, _step):
        script.ran.append(argv)
        if 'venv' in argv:
            python.symlink_to(sys.executable)

    script.run = run
    monkeypatch.setattr(script, 'link', lambda *_: None)
    monkeypatch.setattr(script, 'SELDOM_IMPORTED', '.')
    script.ensure('')
    assert [argv[2] for argv in script.ran] == ['venv', 'pip']


def test_a_mac_gets_wheels_without_a_warning(script, monkeypatch, capsys):
    monkeypatch.setattr(platform, 'system', lambda: 'Darwin')
    monkeypatch.setattr(platform, 'machine', lambda: 'arm64')
    script.ensure('')
    assert '--only-binary' in script.ran[0]
    assert '!' not in capsys.readouterr().err


def test_the_package_and_the_manual_name_the_python_of_the_scripts():
    release = (ROOT / '.python-version').read_text().strip()
    project = tomllib.loads((ROOT / 'pyproject.toml').read_text())['project']
    assert project['requires-python'] == f'>={release},<3.{int(release[2:]) + 1}'
    assert [c.rpartition(' ')[2] for c in project['classifiers'] if ':: 3.' in c] == [release]
    assert f'CPython {release}.' in (ROOT / 'docs/start/install.md').read_text()
