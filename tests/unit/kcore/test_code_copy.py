"""Where the copy of an installation is made, what it has, and when it goes. A tiny package stands for Kubeling.

`tests/processes/kcore/test_code_copy.py` runs real processes from a copy.
"""

import contextlib
import os
import shutil
import sys
from pathlib import Path
from types import ModuleType, SimpleNamespace

import pytest

from kcore import __version__, code_copy, filelocks, own_code
from tests.support.installations import copies

NOBODY = 65534
BYTECODE = f'toy/__pycache__/main.{sys.implementation.cache_tag}.pyc'
COPIED = {
    'toy/main.py': b'main',
    'toy/data.json': b'{}',
    'toy/deep/er/leaf.py': b'leaf',
    'toy/two.py': b'',
    BYTECODE: b'1',
}
LEFT = {
    'toy/__pycache__/deleted.pyc': b'',
    'other/main.py': b'',
    f'kubeling-{__version__}.dist-info/top_level.txt': b'toy\n',
}


class User:
    """An installation and a home. Each `start` stands for a process, which holds its lock until `stop_all`."""

    def __init__(self, folder: Path) -> None:
        self.site = folder / 'site'
        self.home = folder / 'home'
        self.of_root = folder / 'of-root'
        self._held = contextlib.ExitStack()
        self.home.mkdir()
        for name, content in (COPIED | LEFT).items():
            (self.site / name).parent.mkdir(parents=True, exist_ok=True)
            (self.site / name).write_bytes(content)
            os.utime(self.site / name, ns=(10**18, 10**18))

    def lock(self, fd: int, **options) -> None:
        self._held.callback(os.close, fd)
        filelocks.lock(fd, wait=False, **options)

    def stop_all(self) -> None:
        self._held.close()

    def start(self) -> Path:
        """The folder from which further modules would be loaded."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(sys, 'path', [str(self.site), *sys.path])
            code_copy.enter()
            return Path(sys.path[0])


@pytest.fixture
def user(tmp_path, monkeypatch):
    user = User(tmp_path.resolve())
    monkeypatch.setenv('XDG_DATA_HOME', str(user.home))
    monkeypatch.setattr(own_code, 'root', lambda: str(user.site))
    monkeypatch.setattr(code_copy, 'OF_ROOT', user.of_root)
    monkeypatch.setattr(code_copy, 'filelocks', SimpleNamespace(locked=filelocks.locked, lock=user.lock))
    yield user
    user.stop_all()


def files_of(copy: Path) -> dict[str, bytes]:
    found = (path for path in copy.rglob('*') if path.is_file() and path.name != own_code.LOCK_FILE)
    return {str(path.relative_to(copy)): path.read_bytes() for path in found}


def test_a_copy_has_the_listed_packages_with_their_times_and_the_bytecode_of_their_sources(user, capsys):
    copy = user.start()
    assert copies(user.home) == [copy]
    assert files_of(copy) == COPIED
    assert (copy / 'toy/main.py').stat().st_mtime_ns == 10**18
    assert capsys.readouterr() == ('', '')


def test_only_our_loaded_packages_find_their_further_modules_in_the_copy(user, monkeypatch):
    modules = {name: ModuleType(name) for name in ('toy', 'toy.deep', 'toy.main', 'other')}
    for name in ('toy', 'toy.deep', 'other'):
        modules[name].__path__ = ['installed']
    for name, module in modules.items():
        monkeypatch.setitem(sys.modules, name, module)
    copy = user.start()
    assert {name: getattr(module, '__path__', None) for name, module in modules.items()} == {
        'toy': [f'{copy}/toy'],
        'toy.deep': [f'{copy}/toy/deep'],
        'toy.main': None,
        'other': ['installed'],
    }


def test_a_second_process_shares_the_copy_and_writes_nothing_to_it(user):
    copy = user.start()
    (copy / 'toy/main.py').write_bytes(b'MAIN')
    assert user.start() == copy
    assert (copy / 'toy/main.py').read_bytes() == b'MAIN'


@pytest.mark.parametrize('damage', [Path.unlink, lambda path: path.write_bytes(b'l')], ids=['missing', 'cut short'])
def test_a_damaged_copy_is_repaired(user, damage):
    copy = user.start()
    damage(copy / 'toy/deep/er/leaf.py')
    assert user.start() == copy
    assert files_of(copy) == COPIED


def test_an_old_copy_stays_exactly_as_long_as_a_process_runs_from_it(user):
    old = user.start()
    (user.site / 'toy/main.py').write_bytes(b'edited')
    new = user.start()
    assert files_of(old) == COPIED
    assert files_of(new) == COPIED | {'toy/main.py': b'edited'}
    user.stop_all()
    assert user.start() == new
    assert copies(user.home) == [new]


def test_an_old_copy_that_cannot_be_deleted_does_not_keep_a_process_from_the_new_one(user, monkeypatch):
    def refuse(path, **_):
        raise PermissionError(path)

    old = user.start()
    user.stop_all()
    (user.site / 'toy/main.py').write_bytes(b'edited')
    with monkeypatch.context() as patch:
        patch.setattr(os, 'rmdir', refuse)
        new = user.start()
    assert copies(user.home) == sorted([old, new])


def test_a_copy_that_an_installer_has_overtaken_is_deleted_and_the_command_ends(user, monkeypatch):
    copyfile = shutil.copyfile

    def copy_while_installing(source, target):
        (user.site / 'toy/added.py').touch()
        copyfile(source, target)

    monkeypatch.setattr(shutil, 'copyfile', copy_while_installing)
    with pytest.raises(SystemExit, match='is being installed'):
        user.start()
    assert copies(user.home) == []


@pytest.mark.parametrize('mode', [0o775, 0o757])
def test_a_folder_that_others_can_write_to_is_refused_with_a_warning_on_standard_error(user, mode, capsys):
    folder = user.start().parent
    folder.chmod(mode)
    assert user.start() == user.site
    out, err = capsys.readouterr()
    assert out == ''
    assert f'other users can write to {folder}' in err


@pytest.mark.needs('root')
def test_root_creates_nothing_in_the_folder_of_another_user(user, capsys):
    os.chown(user.home, NOBODY, NOBODY)
    assert user.start() == user.site
    assert f'{user.home} belongs to another user' in capsys.readouterr().err
    assert list(user.home.iterdir()) == []


@pytest.mark.needs('root')
def test_root_keeps_its_copies_outside_its_home(user, monkeypatch):
    monkeypatch.delenv('XDG_DATA_HOME')
    monkeypatch.setenv('HOME', str(user.home))
    assert user.start().parent == user.of_root / 'code'


@pytest.mark.needs('root')
def test_another_user_looks_in_its_home_and_refuses_a_folder_that_root_has_left_there(user, monkeypatch, capsys):
    monkeypatch.delenv('XDG_DATA_HOME')
    monkeypatch.setenv('HOME', str(user.home))
    monkeypatch.setattr(os, 'geteuid', lambda: NOBODY)
    folder = user.home / '.local/share/kubeling/code'
    folder.mkdir(0o755, parents=True)
    assert user.start() == user.site
    assert f'other users can write to {folder}' in capsys.readouterr().err


def test_a_checkout_gets_no_copy(user):
    shutil.rmtree(user.site / f'kubeling-{__version__}.dist-info')
    assert user.start() == user.site
    assert list(user.home.iterdir()) == []
