"""What `scripts/bootstrap.py` asks of pip on which system, and where it installs."""

from __future__ import annotations

import platform
import shutil
import sys
import tomllib
import venv
from importlib.util import module_from_spec, spec_from_file_location
from pathlib import Path
from types import ModuleType

import pytest

from scripts.imports import ROOT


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
    module.NEWEST = max(module.NEWEST, sys.version_info[:2])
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


def test_a_python_that_is_too_new_is_refused(script: ModuleType, capsys: pytest.CaptureFixture[str]) -> None:
    script.NEWEST = (3, sys.version_info.minor - 1)
    script.ensure = lambda _option: pytest.fail('the installation has begun')
    with pytest.raises(SystemExit):
        script.main([])
    assert f'and {sys.executable} is 3.{sys.version_info.minor}.' in capsys.readouterr().err


def test_a_mac_gets_wheels_without_a_warning(script, monkeypatch, capsys):
    monkeypatch.setattr(platform, 'system', lambda: 'Darwin')
    monkeypatch.setattr(platform, 'machine', lambda: 'arm64')
    script.ensure('')
    assert '--only-binary' in script.ran[0]
    assert '!' not in capsys.readouterr().err


def test_the_script_the_classifiers_and_the_docs_name_the_same_pythons() -> None:
    from scripts.bootstrap import NEWEST, OLDEST

    project = tomllib.loads((ROOT / 'pyproject.toml').read_text())['project']
    assert project['requires-python'] == f'>=3.{OLDEST[1]},<3.{NEWEST[1] + 1}'
    assert f'{OLDEST} <= sys.version_info[:2] <= {NEWEST}' in (ROOT / 'scripts' / '_python.sh').read_text()
    classifiers = project['classifiers']
    listed = [c.rpartition(' ')[2] for c in classifiers if ':: 3.' in c]
    assert listed == [f'3.{minor}' for minor in range(OLDEST[1], NEWEST[1] + 1)]
    assert f'CPython {listed[0]} to {listed[-1]}' in (ROOT / 'docs/start/install.md').read_text()
