"""Which changes of its files a running process notices."""

import shutil

import pytest

from kcore import installation
from tests.support.installations import RECORD, installed

CHANGES = {
    'deleted': (shutil.rmtree, 'is gone'),
    'moved': (lambda venv: venv.rename(venv.with_name('moved')), 'is gone'),
    'made with another Python': (lambda venv: (venv / 'lib').rename(venv / 'lib2'), 'kcore/__init__.py is gone'),
    'without the libraries of a checkout': (lambda venv: (venv / 'lib/library.py').unlink(), 'library.py is gone'),
    'without its Python': (lambda venv: (venv.parent / 'python3.11').unlink(), 'python is gone'),
    'upgraded': (lambda venv: (venv / 'lib/kcore/__init__.py').write_text("__version__ = '2'"), '1 was replaced by 2'),
    'another build': (lambda venv: (venv / RECORD).write_text('a.py,sha256=other,1\n'), 'another build'),
}


@pytest.mark.parametrize('case', CHANGES)
def test_a_changed_installation_is_described(tmp_path, case):
    change, described = CHANGES[case]
    loaded = installed(tmp_path / 'venv')
    assert loaded.change() == ''
    change(tmp_path / 'venv')
    assert described in loaded.change()


def test_an_executable_that_leads_to_another_python_is_a_change(tmp_path):
    loaded = installed(tmp_path / 'venv')
    (tmp_path / 'python3.14').touch()
    (tmp_path / 'venv/python').unlink()
    (tmp_path / 'venv/python').symlink_to(tmp_path / 'python3.14')
    assert 'another Python' in loaded.change()


def test_edited_sources_bytecode_and_the_same_files_again_are_no_change(tmp_path):
    venv = tmp_path / 'venv'
    loaded = installed(venv)
    shutil.rmtree(venv)
    installed(venv)
    (venv / 'lib/kcore/__init__.py').write_text("'''Edited.'''\n__version__ = '1'\n")
    (venv / 'lib/kcore/__pycache__').mkdir()
    (venv / RECORD).write_text('a.pyc,,\n../bin/kctl,sha256=other,1\n' + (venv / RECORD).read_text())
    assert loaded.change() == ''


def test_the_installation_of_this_process_is_unchanged():
    assert installation.explained('it failed') == 'it failed'


def test_a_process_that_runs_from_a_copy_misses_only_the_files_of_that_copy(tmp_path, monkeypatch):
    monkeypatch.setattr(installation, 'LOADED', installed(tmp_path / 'venv'))
    copy = tmp_path / 'copy'
    shutil.copytree(tmp_path / 'venv/lib/kcore', copy / 'kcore')
    monkeypatch.setattr(installation.own_code, 'root', lambda: str(copy))
    recorded = installation.Installation(**installation.record())
    assert recorded.change() == ''
    (tmp_path / 'venv/lib/kcore/__init__.py').write_text("__version__ = '2'")
    assert installation.explained('it failed') == 'it failed'
    shutil.rmtree(copy)
    assert installation.explained('it failed') == f'it failed. {installation.NOTICE}'
    assert recorded.change() == f'{copy}/kcore/__init__.py is gone'


def test_a_process_without_a_copy_is_broken_by_another_build(tmp_path, monkeypatch):
    loaded = installed(tmp_path / 'venv')
    monkeypatch.setattr(installation, 'LOADED', loaded)
    monkeypatch.setattr(installation.kcore, '__file__', loaded.package)
    monkeypatch.setattr(installation.own_code, 'root', lambda: str(tmp_path / 'venv/lib'))
    assert not installation.is_broken()
    (tmp_path / 'venv' / RECORD).write_text('a.py,sha256=other,1\n')
    assert installation.is_broken()
