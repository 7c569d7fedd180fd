"""A data directory, and `kctl` called in the test's process on an imitated machine."""

import os
from ipaddress import IPv4Network
from types import SimpleNamespace
from unittest.mock import patch

import pytest

from kcore.env import Env
from kctl.main import main
from knode.node.linux import userns
from kubeling.cluster.directory import projects
from kubeling.cluster.lifecycle import launch, preparation
from kubeling.cluster.machines import launch as machine_launch
from kubeling.cluster.machines import settings
from kubeling.cluster.settings import reach, sandbox

ENV = Env.real()
NAMED = '--data-dir=.kubeling'
"""A directory that has files before its first start must be named."""


class Started(BaseException):
    """Raised where a command would start the cluster's processes."""


@pytest.fixture
def kctl(tmp_path, base, monkeypatch, capfd):
    """Runs a command in `tmp_path`. A start ends when the components are planned; `flags` has theirs."""

    def launched(layout, env, *_, **__):
        raise Started(preparation.prepare(layout, env))

    def supervise(layout, *_, **__):
        raise Started(machine_launch.plan_of(layout, ENV).components())

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(launch, 'launched', launched)
    monkeypatch.setattr(preparation, 'check_ports', lambda *_: None)
    monkeypatch.setattr(settings, 'check_ports', lambda *_: None)
    monkeypatch.setattr(settings, '_interfaces', lambda: {'eth0': ['127.0.0.1']})
    monkeypatch.setattr(machine_launch, '_supervise', supervise)

    def call(line, *more):
        words = line.split()
        if line.startswith(('server', 'cluster up')):
            words += [
                *('--port-base', str(base)),
                *(['--address=127.0.0.1', '--name=km1'] if words[0] == 'server' else []),
            ]
        code = None
        flags = {}
        with patch.dict(os.environ):
            try:
                code = main([*words, *more])
            except Started as e:
                flags = {c.name: ' '.join(c.flags) for c in e.args[0]}
            except SystemExit as e:
                code = e.code
            variables = dict(os.environ)
        out, err = capfd.readouterr()
        return SimpleNamespace(code=code, flags=flags, out=out, err=err, variables=variables)

    return call


@pytest.fixture
def data(tmp_path):
    """The data directory that a start in `tmp_path` makes, and for which its `.kubeling` then stands."""
    return projects.data_to_start(tmp_path / '.kubeling', ENV, is_named=False)


def touch(folder, *names):
    for name in names:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).touch()


STARTS = pytest.mark.parametrize('start', ['cluster up --stores 1', 'server'])


PRIVATE = '--pod-network private'


@pytest.fixture
def machine(monkeypatch):
    """The networks of a machine that allows user namespaces."""
    networks = {IPv4Network('192.168.1.0/24'): 'eth0'}
    monkeypatch.setattr(reach, 'interfaces', lambda: networks)
    monkeypatch.setattr(reach, 'routes', list)
    monkeypatch.setattr(reach, 'servers', list)
    monkeypatch.setattr(userns, 'best_user_id_mode', lambda: userns.UserIdMode.SINGLE)
    monkeypatch.setattr(sandbox, 'why_not_private', lambda *_: '')
    return networks
