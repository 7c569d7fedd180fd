"""The removal of a container's files, however deep their tree is."""

import os

from knode.images.layers.removal import remove_tree


def test_a_tree_deeper_than_the_stack_is_removed(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for _ in range(1500):  # within PATH_MAX: other tests read the working directory of every process
        os.mkdir('d')
        os.chdir('d')
    os.chdir(tmp_path)
    remove_tree(tmp_path / 'd')
    assert not os.listdir(tmp_path)
