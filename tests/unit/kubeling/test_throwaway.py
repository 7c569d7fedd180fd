"""The environment of a throwaway cluster's command, and what is left of the cluster after its keeper."""

import json
import os
import socket

import pytest

from kubeling import throwaway
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.settings.overrides import override
from kubeling.guard.own import ALLOW_VARIABLE, GUARD_VARIABLE

LOGS = {'api-1.log': 'served', 'store-1.log': 'stored'}


@pytest.fixture
def folder(tmp_path, monkeypatch):
    """The directory of a cluster. Its keeper is never started."""
    made = tmp_path / 'cluster'
    made.mkdir()
    monkeypatch.setattr(throwaway, 'temporary_directory', lambda: made)
    monkeypatch.setattr(os, 'fork', lambda: 2**30)
    monkeypatch.setattr(os, 'waitpid', lambda pid, _: (pid, 0))
    return made


@pytest.mark.parametrize(('written', 'is_asked', 'kept'), [(LOGS, True, LOGS), (LOGS, False, {}), ({}, True, {})])
def test_the_directory_goes_and_its_logs_are_kept_on_request(folder, tmp_path, capsys, *, written, is_asked, kept):
    logs = tmp_path / 'kept'
    logs.mkdir()
    with throwaway.Throwaway(simulated=True, given=override(), logs=logs if is_asked else None):
        for name, text in written.items():
            (folder / 'logs').mkdir(exist_ok=True)
            (folder / 'logs' / name).write_text(text)
    assert {log.name: log.read_text() for log in logs.iterdir()} == kept
    assert not folder.exists()
    assert capsys.readouterr().err == ''


def test_the_directory_goes_also_if_its_logs_cannot_be_copied(folder, tmp_path, capsys):
    with throwaway.Throwaway(simulated=True, given=override(), logs=tmp_path / 'absent/logs'):
        (folder / 'logs').mkdir()
        (folder / 'logs/api-1.log').touch()
    assert not folder.exists()
    assert capsys.readouterr().err.startswith('kubeling: [Errno 2] No such file or directory')


def test_nothing_is_left_to_do_after_a_keeper_that_has_cleaned_up(folder, capsys):
    with throwaway.Throwaway(simulated=True, given=override(), logs=None):
        folder.rmdir()
    assert capsys.readouterr().err == ''


def ready(folder):
    return {'kubeconfig': str(folder / 'kubeconfig'), 'collection': 'c', 'target': None}


def write_kubeconfig(file, server):
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps({'clusters': [{'name': 'a', 'cluster': {'server': server}}]}))


@pytest.mark.parametrize(
    ('has_own', 'allowed', 'is_guarded'), [(True, '', True), (True, '1', False), (False, '', False)]
)
def test_the_command_is_guarded_if_the_user_has_a_cluster_that_it_may_not_reach(
    folder, tmp_path, monkeypatch, *, has_own, allowed, is_guarded
):
    home = tmp_path / 'user'
    monkeypatch.setenv('HOME', str(home))
    monkeypatch.setenv(ALLOW_VARIABLE, allowed)
    write_kubeconfig(folder / 'kubeconfig', 'https://127.0.0.1:1')
    if has_own:
        write_kubeconfig(home / '.kube/config', 'https://127.0.0.1:2')
    ours, keepers = socket.socketpair()
    keepers.sendall(f'ready {json.dumps(ready(folder))}\n'.encode())
    monkeypatch.setattr(socket, 'socketpair', lambda: (ours, keepers))
    with throwaway.Throwaway(simulated=True, given=override(), logs=None) as cluster:
        variables = cluster.wait_until_ready()
    assert variables['KUBECONFIG'] == str(folder / 'kubeconfig')
    assert variables['HOME'] == str(home)
    assert (GUARD_VARIABLE in variables) == is_guarded


def test_a_command_line_that_selects_the_users_cluster_is_refused_unless_it_is_allowed(folder, tmp_path, monkeypatch):
    own = tmp_path / 'user/.kube/config'
    monkeypatch.setenv('HOME', str(tmp_path / 'user'))
    monkeypatch.setenv(ALLOW_VARIABLE, '')
    write_kubeconfig(own, 'https://127.0.0.1:2')
    write_kubeconfig(folder / 'kubeconfig', 'https://127.0.0.1:1')
    ours, keepers = socket.socketpair()
    keepers.sendall(f'ready {json.dumps(ready(folder))}\n'.encode())
    monkeypatch.setattr(socket, 'socketpair', lambda: (ours, keepers))
    argv = ['kubectl', '--kubeconfig', str(own)]
    with throwaway.Throwaway(simulated=True, given=override(), logs=None) as cluster:
        variables = cluster.wait_until_ready()
        cluster.check_command(argv, variables | {ALLOW_VARIABLE: '1'})
        with pytest.raises(ClusterError, match='the command selects your own cluster: the kubeconfig'):
            cluster.check_command(argv, variables)
