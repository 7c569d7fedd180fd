"""A save that fails leaves what was there."""

import os

import pytest

from kcore.env import Env
from kubeling.cluster.archives.saved import file, save
from kubeling.cluster.archives.saved.trees import Changed
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.layout import Layout
from tests.support.kubeling.cluster.archives.saved.craft import EXAMPLE


def saved_over(folder, earlier: bytes) -> None:
    path = folder / 'x.kubeling'
    path.write_bytes(earlier)
    data = folder / 'cluster'
    data.mkdir()
    try:
        save.save(Layout(data), path, Env.real(), print)
    finally:
        assert (sorted(os.listdir(folder)), path.read_bytes()) == (['cluster', 'x.kubeling'], earlier)


@pytest.mark.parametrize(
    ('error', 'words'),
    [
        (OSError(28, 'No space left on device'), 'No space left'),
        (Changed('volume a changed while it was read'), 'volume a changed while it was read, in 3 attempts'),
        (None, 'is damaged: it is cut off'),
    ],
)
def test_a_failed_save_keeps_the_earlier_file(tmp_path, monkeypatch, error, words):
    def write_a_part(self) -> None:
        file.begin(self.fd)
        if error:
            raise error

    monkeypatch.setattr(save._Saving, 'write', write_a_part)
    with pytest.raises((ClusterError, OSError), match=words):
        saved_over(tmp_path, EXAMPLE.read_bytes())


def test_a_save_replaces_no_other_kind_of_file(tmp_path):
    with pytest.raises(ClusterError, match='exists and is no saved cluster'):
        saved_over(tmp_path, b'my notes')


def test_a_save_replaces_no_folder(tmp_path):
    for name in ('cluster', 'folder'):
        (tmp_path / name).mkdir()
    with pytest.raises(ClusterError, match='exists and is no saved cluster'):
        save.save(Layout(tmp_path / 'cluster'), tmp_path / 'folder', Env.real(), print)


def test_a_failed_save_to_a_new_name_leaves_no_file(tmp_path, monkeypatch):
    monkeypatch.setattr(save._Saving, 'write', lambda self: file.begin(self.fd))
    (tmp_path / 'cluster').mkdir()
    with pytest.raises(ClusterError, match='it is cut off'):
        save.save(Layout(tmp_path / 'cluster'), tmp_path / 'x.kubeling', Env.real(), print)
    assert os.listdir(tmp_path) == ['cluster']
