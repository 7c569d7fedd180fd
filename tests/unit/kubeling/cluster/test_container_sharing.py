"""Whether the containers of an engine see a path of this machine."""

import os
from pathlib import Path

import pytest

from kubeling.cluster.container import sharing
from kubeling.cluster.errors import ClusterError
from tests.support.kubeling.cluster.directories import touch


class Engine:
    """An engine that shares all folders, or has an empty one of its own for each, or fails."""

    program = 'docker'

    def __init__(self, *, shares=True, failure=''):
        self.shares = shares
        self.failure = failure
        self.asked = None

    def run_options(self, *, own_network):
        return []

    def run(self, *arguments):
        if self.failure:
            raise ClusterError(self.failure)
        self.asked = list(arguments[arguments.index(str(sharing.OUTSIDE)) + 1 :])
        return '' if self.shares else '\n'.join(self.asked)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.setenv('HOME', str(tmp_path / 'home'))
    (tmp_path / 'folder').mkdir()
    return tmp_path / 'folder'


@pytest.mark.parametrize('names', [[], ['file']], ids=['empty', 'with a file'])
def test_a_folder_is_refused_if_the_engine_has_another_of_that_name(folder, names):
    touch(folder, *names)
    sharing.require_shared(Engine(), 'image', [folder])
    with pytest.raises(ClusterError, match=f'docker does not share {folder} with its containers'):
        sharing.require_shared(Engine(shares=False), 'image', [folder])
    assert os.listdir(folder) == names


def test_no_marker_is_written_beside_files_or_into_a_read_only_folder(folder, monkeypatch):
    touch(folder, 'full/file')
    (folder / 'empty').mkdir()
    engine = Engine()
    sharing.require_shared(engine, 'image', [folder / 'full'])
    assert engine.asked == ['file']
    monkeypatch.setattr(os, 'access', lambda *_: False)  # root can write to every directory
    sharing.require_shared(engine, 'image', [folder / 'empty'])
    assert engine.asked == []


def test_a_file_is_shared_unless_the_engine_refuses_it_by_name(folder):
    touch(folder, 'file')
    paths = [folder / 'file']
    sharing.require_shared(Engine(), 'image', paths)
    with pytest.raises(ClusterError, match='does not share'):
        sharing.require_shared(Engine(failure=f'no such source: {paths[0]}'), 'image', paths)
    with pytest.raises(ClusterError, match='no such image'):
        sharing.require_shared(Engine(failure='no such image'), 'image', paths)


@pytest.mark.parametrize(
    ('named', 'mounted'),
    [('src', 'src'), ('src/file', 'src'), ('data/kubeconfig', 'data/kubeconfig'), ('data/new', 'data')],
)
def test_a_command_gets_a_file_alone_only_if_it_cannot_have_its_folder(tmp_path, named, mounted):
    touch(tmp_path, 'src/file', 'data/kubeconfig')
    assert list(sharing.for_command([tmp_path / named], tmp_path / 'data')) == [Path(tmp_path, mounted)]
