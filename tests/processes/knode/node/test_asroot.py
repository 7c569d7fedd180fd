"""Functions that run in a child process as root of the containers' user namespace."""

import os
import signal
import subprocess
import sys
from functools import partial

import pytest

from knode.images.layers import tree
from knode.node.linux import asroot
from knode.node.linux.asroot import ChildFailed, RootCall
from tests.support.containers.fixtures import ORDINARY
from tests.support.knode.team_folder import share_with_team
from tests.support.paths import ROOT


async def test_results_and_expected_errors_reach_the_caller():
    assert await RootCall(None, os.getppid).run() == os.getpid()
    with pytest.raises(FileNotFoundError) as missing:
        await RootCall(None, partial(os.stat, b'/missing-\xff')).run()
    assert missing.value.filename == '/missing-\udcff'
    with pytest.raises(ValueError, match='invalid literal'):
        await RootCall(None, partial(int, 'x'), raises=[ValueError]).run()


@pytest.mark.parametrize(
    ('work', 'words'),
    [(partial(int, 'x'), 'unexpected ValueError'), (partial(signal.raise_signal, signal.SIGKILL), 'with signal 9')],
)
def test_any_other_end_of_the_child_is_described(work, words):
    with pytest.raises(ChildFailed, match=words):
        RootCall(None, work).run_blocking()


@pytest.mark.needs('userns', 'util-linux')
def test_an_ordinary_user_removes_closed_directories_without_a_namespace(tmp_path, monkeypatch):
    monkeypatch.setattr(asroot, 'COMMAND', (*ORDINARY, *asroot.COMMAND))
    (tmp_path / 'a/b/c').mkdir(parents=True)
    for name in ('a/b/c', 'a/b', 'a'):
        (tmp_path / name).chmod(0)
    RootCall(None, partial(tree.remove, str(tmp_path / 'a'))).run_blocking()
    assert os.listdir(tmp_path) == []


@pytest.mark.needs('root', 'userns')
def test_a_closed_directory_is_removed_although_its_group_has_no_mapping(tmp_path):
    """Overlayfs has left one in a data directory below a set-group-id folder."""
    work = share_with_team(tmp_path) / 'images' / 'work'
    (work / 'incompat').mkdir(parents=True)
    work.chmod(0)
    script = 'import sys, pathlib, knode.images.layers.removal as r; r.remove_tree(pathlib.Path(sys.argv[1]))'
    subprocess.run([*ORDINARY, sys.executable, '-c', script, work.parent], cwd=ROOT, check=True)
    assert list(tmp_path.iterdir()) == []
