"""What a command has put into its substitute home folder is kept in the real one."""

import os
from pathlib import Path

import pytest

from kubeling.guard.children import cover_for
from kubeling.guard.home.links import keep_new_entries, with_other_home
from tests.support.testing.own_cluster import write_kubeconfig


@pytest.fixture
def real(tmp_path):
    folder = tmp_path / 'real'
    write_kubeconfig(folder / '.kube/config', 'https://work.invalid')
    (folder / '.profile').write_text('old')
    (folder / 'notes').mkdir()
    (folder / 'notes/a').write_text('a')
    return folder


@pytest.fixture
def home(tmp_path, real):
    environment = {'HOME': str(real), 'KUBECONFIG': str(write_kubeconfig(tmp_path / 'test', 'https://test.invalid'))}
    return Path(
        with_other_home(environment, cover_for(environment, (), tmp_path / 'covers'), tmp_path / 'home')['HOME']
    )


def files_of(folder):
    """The text of each file, and the target of each link."""
    paths = (path for path in folder.rglob('*') if path.is_symlink() or not path.is_dir())
    return {str(path.relative_to(folder)): path.readlink() if path.is_symlink() else path.read_text() for path in paths}


@pytest.mark.parametrize('name', ['.netrc', '.kube/kuberc', '.cache/tool/index', '.kube/cache/discovery'])
def test_a_new_file_is_kept(real, home, name):
    before = files_of(real)
    (home / name).parent.mkdir(parents=True, exist_ok=True)
    (home / name).write_text('new')
    keep_new_entries(home, real)
    assert files_of(real) == before | {name: 'new'}


@pytest.mark.parametrize('name', ['link', 'folder/link'])
@pytest.mark.parametrize('target', ['notes', '.profile', 'absent'])
def test_a_new_link_is_kept_as_a_link(real, home, name, target):
    before = files_of(real)
    (home / name).parent.mkdir(exist_ok=True)
    (home / name).symlink_to(real / target)
    keep_new_entries(home, real)
    assert files_of(real) == before | {name: real / target}


@pytest.mark.parametrize(('name', 'is_kept'), [('.profile', True), ('.kube/config', False)])
def test_a_file_that_has_replaced_its_link_is_kept_unless_it_is_the_kubeconfig(real, home, name, is_kept):
    before = files_of(real)
    (home / name).unlink()
    (home / name).write_text('new')
    keep_new_entries(home, real)
    assert files_of(real) == before | ({name: 'new'} if is_kept else {})


def test_a_new_folder_is_merged_with_one_that_the_real_home_has_got_meanwhile(real, home):
    before = files_of(real)
    for folder in (real, home):
        (folder / '.cache').mkdir()
        (folder / '.cache' / folder.name).write_text('new')
    keep_new_entries(home, real)
    assert files_of(real) == before | {'.cache/real': 'new', '.cache/home': 'new'}


def test_a_file_that_was_deleted_from_the_real_home_does_not_return_as_a_link_to_itself(real, home):
    (real / '.profile').unlink()
    keep_new_entries(home, real)
    assert sorted(os.listdir(real)) == ['.kube', 'notes']


def test_a_pipe_is_left_behind(real, home):
    os.mkfifo(home / 'pipe')
    keep_new_entries(home, real)
    assert sorted(os.listdir(real)) == ['.kube', '.profile', 'notes']


def test_nothing_changes_if_the_command_had_no_substitute(real, tmp_path):
    before = files_of(real)
    keep_new_entries(tmp_path / 'absent', real)
    assert files_of(real) == before
