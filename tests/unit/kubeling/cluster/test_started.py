"""A command uses only those data directories unasked that its user has started."""

import os
import shutil
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from kcore.env import Env
from kubeling.cluster.container import lifecycle
from kubeling.cluster.directory import known, started, supervisors
from kubeling.cluster.directory.lock import exclusive_lock
from kubeling.cluster.lifecycle import launch
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.directories import NAMED, Started, kctl, touch

__all__ = ['kctl']
ENV = Env.real()


@pytest.fixture
def data(tmp_path, monkeypatch):
    """A directory with a cluster's files, which no one has started."""
    monkeypatch.setenv('XDG_DATA_HOME', str(tmp_path / 'share'))
    monkeypatch.setattr(supervisors, 'everywhere', lambda env: [])
    touch(tmp_path / 'data', '.lock', 'kubeconfig')
    return tmp_path / 'data'


def start(data):
    with exclusive_lock(Layout(data), ENV, starts=True):
        pass


def test_a_directory_is_foreign_until_it_is_started_and_so_is_a_later_one_in_its_place(data):
    with exclusive_lock(Layout(data), ENV):
        assert started.is_foreign(data, ENV)
    start(data)
    assert (started.is_foreign(data, ENV), started.directories(ENV)) == (False, [data])
    os.utime(data / '.lock', ns=(1, 1))
    assert (started.is_foreign(data, ENV), started.directories(ENV)) == (True, [])


def test_a_start_in_a_container_makes_the_directory_the_users_own(data, monkeypatch):
    monkeypatch.setattr(lifecycle.record, 'load', lambda *_: 'the container')
    with lifecycle.opened(SimpleNamespace(require_running=lambda: None), data, '', ENV, pytest.fail) as container:
        assert container == 'the container'
    assert not started.is_foreign(data, ENV)


def test_a_directory_without_files_is_foreign_only_if_it_cannot_be_read(data, monkeypatch):
    (data / 'kubeconfig').unlink()
    assert not started.is_foreign(data / 'missing', ENV)
    assert not started.is_foreign(data, ENV)
    monkeypatch.setattr(os, 'access', lambda *_: False)  # root can read every directory
    assert started.is_foreign(data, ENV)


def test_a_start_forgets_only_the_directories_that_are_gone(data, tmp_path):
    for name in ('gone', 'kept'):
        start(tmp_path / name)
    shutil.rmtree(tmp_path / 'gone')
    start(data)
    assert sorted(started.directories(ENV)) == [data, tmp_path / 'kept']
    assert len(os.listdir(tmp_path / 'share/kubeling/started')) == 2


@pytest.mark.parametrize(
    ('caller', 'sudo_uid', 'place', 'is_foreign', 'is_recorded'),
    [
        (1000, '', 'data', False, True),
        (1000, '', 'other', True, False),
        (1001, '', 'data', True, False),
        (1001, '1000', 'data', True, False),
        (0, '1000', 'data', False, False),
        (0, '1001', 'data', True, False),
        (0, '', 'data', True, False),
    ],
)
def test_a_running_cluster_is_trusted_by_its_user_also_through_sudo(
    data, monkeypatch, *, caller, sudo_uid, place, is_foreign, is_recorded
):
    process = SimpleNamespace(uids=lambda: SimpleNamespace(effective=1000))
    running = SimpleNamespace(data=data.with_name(place), process=process)
    monkeypatch.setattr(supervisors, 'everywhere', lambda env: [running])
    monkeypatch.setattr(os, 'geteuid', lambda: caller)
    monkeypatch.setenv('SUDO_UID', sudo_uid)
    assert started.is_foreign(data, ENV) is is_foreign
    assert (data in started.directories(ENV)) is is_recorded


def test_the_start_of_a_server_makes_the_directory_the_users_own(kctl, tmp_path):
    assert kctl('server', NAMED).flags
    assert not started.is_foreign(tmp_path / '.kubeling', ENV)


def test_the_start_in_a_terminal_makes_the_directory_the_users_own(data, base, monkeypatch):
    monkeypatch.setattr(launch.claims, 'address_lock', Mock(side_effect=Started))
    new = data.with_name('new')
    with pytest.raises(Started):
        launch.supervise(new, override(port_base=base), 1, ENV)
    assert started.directories(ENV) == [new]


def test_no_directory_counts_as_started_while_a_record_cannot_be_read(data, tmp_path):
    start(data)
    (tmp_path / 'share/kubeling/started' / ('0' * 64)).mkdir()
    assert started.directories(ENV) == []


def test_no_directory_is_known_if_their_list_cannot_be_read(data, tmp_path):
    touch(tmp_path / 'share/kubeling', 'clusters')
    assert known.directories(ENV) == []
