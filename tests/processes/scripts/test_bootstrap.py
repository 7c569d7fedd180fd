"""A checkout's virtual environment keeps working when the checkout is moved or copied."""

import os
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
def checkout(tmp_path: Path) -> Path:
    """A checkout in a folder with a blank in its name, with a small program in the place of ours."""
    made = tmp_path / 'My Projects' / 'kubeling'
    (made / 'scripts').mkdir(parents=True)
    (made / 'kctl').mkdir()
    (made / 'kctl' / 'main.py').write_text(
        'import sys\ndef main():\n    print(__file__, *sys.argv[1:])\n    return 3\n'
    )
    shutil.copy(ROOT / 'scripts' / 'bootstrap.py', made / 'scripts')
    venv.create(made / '.venv', with_pip=False, symlinks=True)
    script = bootstrap(made)
    script.link(str(next((made / '.venv').glob('lib/python*/site-packages'))), script.BIN)
    return made


def bootstrap(checkout: Path) -> ModuleType:
    spec = spec_from_file_location('bootstrap', checkout / 'scripts' / 'bootstrap.py')
    assert spec is not None
    assert spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def said(checkout: Path) -> str:
    """What `.venv/bin/kctl` prints, called through a link."""
    link = checkout.parent / 'link'
    link.unlink(missing_ok=True)
    link.symlink_to(checkout / '.venv' / 'bin' / 'kctl')
    done = subprocess.run([link, 'a b', '$c'], capture_output=True, text=True, check=False, cwd='/')
    assert (done.returncode, done.stderr) == (3, '')
    return done.stdout


def test_kctl_runs_in_a_folder_with_a_blank_and_after_a_move_and_from_a_copy(checkout: Path) -> None:
    assert said(checkout) == f'{checkout}/kctl/main.py a b $c\n'
    copy = shutil.copytree(checkout, checkout.parent / 'copy', symlinks=True)
    moved = checkout.rename(checkout.parent / 'moved')
    assert said(copy) == f'{copy}/kctl/main.py a b $c\n'
    assert said(moved) == f'{moved}/kctl/main.py a b $c\n'


def test_what_is_installed_depends_on_the_environments_interpreter_not_on_the_callers(
    checkout: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    lock = checkout / 'requirements.lock'
    lock.write_text('a==1')
    script = bootstrap(checkout)
    before = script.digest(str(lock))
    monkeypatch.setattr(sys, 'version', 'another one')
    assert script.digest(str(lock)) == before
    os.unlink(script.PYTHON)
    assert script.digest(str(lock)) == ''
    shutil.copy('/bin/sh', script.PYTHON)
    assert script.digest(str(lock)) not in (before, '')


def test_a_checkout_has_the_scripts_that_pip_would_install(checkout: Path) -> None:
    for name, entry in tomllib.loads((ROOT / 'pyproject.toml').read_text())['project']['scripts'].items():
        assert f'from {entry.replace(":", " import ")}' in (checkout / '.venv' / 'bin' / name).read_text()
