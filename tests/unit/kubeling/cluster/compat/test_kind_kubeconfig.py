"""The kubeconfig files that `kctl kind create cluster` accepts before it starts anything."""

import os
from pathlib import Path

import pytest

from kcore.env import Env
from kubeling.cluster.compat.kind.kubeconfig import check
from kubeling.cluster.errors import ClusterError

ENV = Env.real()


def test_a_new_file_needs_a_writable_folder_above_it_and_the_null_device_needs_none(tmp_path, monkeypatch):
    data = tmp_path / 'cluster'
    check(tmp_path / 'new/config', data, ENV)
    monkeypatch.setattr(os, 'access', lambda *_: False)  # root can write to every directory
    check(Path(os.devnull), data, ENV)
    with pytest.raises(ClusterError, match=f'cannot be written in {tmp_path};'):
        check(tmp_path / 'new/config', data, ENV)


@pytest.mark.parametrize(('name', 'why'), [('file/new/config', 'cannot be written in'), ('', 'is not a regular file')])
def test_a_folder_and_a_path_below_a_file_are_refused(tmp_path, name, why):
    (tmp_path / 'file').touch()
    with pytest.raises(ClusterError, match=why):
        check(tmp_path / name, tmp_path / 'cluster', ENV)
