"""Where the copy of an installation is made, what it has, and when it goes. A tiny package stands for Kubeling.

`tests/processes/kcore/test_code_copy.py` runs real processes from a copy.
"""

import contextlib
import marshal
import os
import shutil
import sys
from pathlib import Path
from types import ModuleType, SimpleNamespace
from unittest.mock import Mock

import pytest

from kcore import __version__, code_copy, filelocks, linux, own_code
from tests.support.installations import copies

NOBODY = 65534
BYTECODE = f'toy/__pycache__/main.{sys.implementation.cache_tag}.pyc'
COMPILED = bytes(code_copy.PYC_HEADER_BYTES) + marshal.dumps(compile('', 'main.py', 'exec'))
COPIED = {
    'toy/main.py': b'main',
    'toy/data.json': b'{}',
    'toy/deep/er/leaf.py': b'leaf',
    'toy/two.py': b'',
    BYTECODE: COMPILED,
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

    def lock(self, fd: int, *, shared: bool = False, wait: bool = True) -> None:
        if shared:
            self._held.callback(os.close, fd)
        filelocks.lock(fd, shared=shared, wait=wait and not shared)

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
    monkeypatch.setattr(linux, 'sync_file_system', Mock())
    monkeypatch.setattr(code_copy, 'OF_ROOT', user.of_root)
    monkeypatch.setattr(code_copy, 'filelocks', SimpleNamespace(locked=filelocks.locked, lock=user.lock))
    yield user
    user.stop_all()


def files_in(copy: Path) -> list[Path]:
    return [path for path in copy.rglob('*') if path.is_file()]


def files_of(copy: Path) -> dict[str, bytes]:
    found = (path for path in files_in(copy) if path.name not in (own_code.LOCK_FILE, code_copy.SEAL_FILE))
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


@pytest.fixture
def syncs(user, monkeypatch):
    """For each sync, the files that the copy has, with its seal."""
    found = []

    def sync(_):
        found.append({str(path.relative_to(copies(user.home)[-1])) for path in files_in(copies(user.home)[-1])})

    monkeypatch.setattr(linux, 'sync_file_system', sync)
    return found


def changes_of(copy: Path) -> dict[Path, tuple[int, int]]:
    return {path: (path.stat().st_ino, path.stat().st_ctime_ns) for path in files_in(copy)}


def test_a_copy_is_sealed_after_its_sync_and_a_second_process_writes_and_syncs_nothing(user, syncs):
    copy = user.start()
    before = changes_of(copy)
    assert copy / code_copy.SEAL_FILE in before
    assert user.start() == copy
    assert changes_of(copy) == before
    assert syncs == [set(COPIED)]


def test_a_copy_that_cannot_be_synced_is_not_used(user, monkeypatch, capsys):
    monkeypatch.setattr(linux, 'sync_file_system', Mock(side_effect=OSError('the disk fails')))
    assert user.start() == user.site
    assert 'the disk fails' in capsys.readouterr().err
    assert copies(user.home) == []


DAMAGE = {
    'missing': Path.unlink,
    'cut short': lambda path: os.truncate(path, path.stat().st_size - 3),
    'zeroed': lambda path: path.write_bytes(bytes(path.stat().st_size)),
}


@pytest.mark.parametrize('name', ['toy/deep/er/leaf.py', BYTECODE, code_copy.SEAL_FILE])
@pytest.mark.parametrize('damage', DAMAGE)
def test_a_damaged_copy_is_repaired_and_sealed_again(user, syncs, damage, name):
    copy = user.start()
    os.utime(copy / BYTECODE, (0, 0))  # so that a write changes its time, however coarse the clock is
    user.start()
    syncs.clear()
    DAMAGE[damage](copy / name)
    assert [user.start(), user.start()] == [copy, copy]
    assert files_of(copy) == COPIED
    assert len(syncs) == 1


def test_after_a_power_cut_before_the_seal_the_contents_are_compared_and_intact_files_stay(user, monkeypatch):
    copy = user.start()
    (copy / code_copy.SEAL_FILE).unlink()
    DAMAGE['zeroed'](copy / 'toy/main.py')
    os.utime(copy / 'toy/main.py', ns=(10**18, 10**18))
    copyfile = Mock(wraps=shutil.copyfile)
    monkeypatch.setattr(shutil, 'copyfile', copyfile)
    user.start()
    assert files_of(copy) == COPIED
    assert [call.args[1] for call in copyfile.mock_calls if call.args[0].exists()] == [copy / 'toy/main.py']


@pytest.mark.parametrize(('written', 'stays'), [(COMPILED, True), (COMPILED[:-3], False)], ids=['whole', 'cut short'])
def test_bytecode_that_python_has_added_stays_only_if_it_is_whole(user, written, stays):
    added = user.start() / BYTECODE.replace('main', 'two')
    added.write_bytes(written)
    user.start()
    assert added.exists() == stays


def test_a_start_that_waits_long_for_another_says_so_and_then_gets_its_copy(user, monkeypatch):
    copy = user.start()
    said = []
    monkeypatch.setattr(code_copy, 'QUIET_WAIT_S', code_copy.POLL_S)
    with contextlib.ExitStack() as other:
        other.enter_context(filelocks.locked(copy.parent / own_code.LOCK_FILE))
        monkeypatch.setattr(sys, 'stderr', SimpleNamespace(write=said.append, flush=other.close))
        assert user.start() == copy
    assert said[0].startswith(f"Waiting for another command that copies Kubeling's code to {copy.parent}.")


def test_a_short_wait_for_another_start_is_silent(user, monkeypatch, capsys):
    copy = user.start()
    with contextlib.ExitStack() as other:
        other.enter_context(filelocks.locked(copy.parent / own_code.LOCK_FILE))
        monkeypatch.setattr(code_copy, 'select', SimpleNamespace(select=lambda *_: other.close()))
        assert user.start() == copy
    assert capsys.readouterr() == ('', '')


def test_an_installation_that_is_deleted_and_installed_again_gets_a_new_copy_and_the_used_one_stays(user, tmp_path):
    old = user.start()
    shutil.move(user.site, tmp_path / 'wheel')
    assert files_of(old) == COPIED
    shutil.copytree(tmp_path / 'wheel', user.site, copy_function=shutil.copyfile)
    new = user.start()
    assert copies(user.home) == sorted([old, new])
    assert files_of(old) == files_of(new) == COPIED


def test_two_users_of_one_installation_leave_each_others_copies_alone(user, tmp_path, monkeypatch):
    first = user.start()
    user.stop_all()
    monkeypatch.setenv('XDG_DATA_HOME', str(tmp_path / 'other'))
    assert [user.start()] == copies(tmp_path / 'other')
    assert files_of(first) == COPIED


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
