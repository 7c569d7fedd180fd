"""The store of a new cluster that starts from a saved one."""

import base64
from contextlib import closing

import pytest

from kcore.env import Env
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine
from kstore.state.fsm import StoreFsm
from kubeling.cluster.archives.saved import file, members, start
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from tests.support.kubeling.cluster.archives.saved.craft import Craft
from tests.support.kubeling.cluster.directories import touch

ENV = Env.real()


def test_the_secrets_of_a_copy_are_encrypted_and_its_other_objects_are_not(tmp_path):
    layout = Layout(tmp_path / 'data', ClusterSettings(stores=1))
    with file.opened(Craft().write(tmp_path / 'x.kubeling')) as saved:
        members.create(saved, layout, ('store', layout.volumes), inspector=None, folder=tmp_path, env=ENV)
    with closing(Engine(LmdbBackend(tmp_path / 'store-1/state'))) as engine:
        store = StoreFsm(engine).store
        assert b'"name":"web"' in store.current(b'/registry/services/default/web')
        assert base64.b64encode(b'example') not in store.current(b'/registry/secrets/default/password')


def test_a_failed_start_removes_what_it_has_added_and_nothing_else(tmp_path):
    def fail():
        touch(tmp_path, 'kubeconfig', 'store-1/wal/0.wal', 'run/api-1.pid')
        raise KeyboardInterrupt

    touch(tmp_path, 'notes.txt', 'run/earlier')
    with pytest.raises(KeyboardInterrupt), start._undone(Layout(tmp_path), ENV, keep_directory=True):
        fail()
    assert sorted(path.name for path in tmp_path.rglob('*')) == ['earlier', 'notes.txt', 'run']
