"""The record of a registry container. The test's own process stands for the registry's."""

import os
from dataclasses import replace

import psutil
import pytest

from kclient.blocking.errors import CommandError
from kcore.env import Env
from kubeling.cluster.compat.docker.registries import Registry, every
from kubeling.cluster.directory import processes

ENV = Env.real()
REGISTRY = Registry('Local', 'registry:2', 5001, 5000, '', is_removed_at_stop=False)


@pytest.fixture(autouse=True)
def _without_processes(tmp_path, monkeypatch):
    def start(self, env):
        (self.folder / 'pid').write_bytes(processes.pid_file_content(os.getpid()))

    monkeypatch.setenv('XDG_DATA_HOME', str(tmp_path))
    monkeypatch.setattr(Registry, 'start', start)
    monkeypatch.setattr(Registry, 'stop', lambda self, env: (self.folder / 'pid').unlink(missing_ok=True))


def test_a_name_is_in_use_unless_the_same_registry_has_stopped():
    REGISTRY.create(ENV)
    assert REGISTRY.process(ENV) == psutil.Process()
    with pytest.raises(CommandError, match='"/Local" is already in use'):
        REGISTRY.create(ENV)
    REGISTRY.stop(ENV)
    with pytest.raises(CommandError, match='"/Local" is already in use'):
        replace(REGISTRY, port=5002).create(ENV)
    assert REGISTRY.process(ENV) is None
    REGISTRY.create(ENV)
    assert (every(ENV), REGISTRY.process(ENV)) == ([REGISTRY], psutil.Process())


def test_a_registry_is_in_the_network_from_its_connection_until_its_removal():
    REGISTRY.create(ENV)
    assert not REGISTRY.is_connected
    REGISTRY.connect(ENV)
    assert REGISTRY.is_connected
    REGISTRY.remove(ENV)
    assert (REGISTRY.is_connected, every(ENV)) == (False, [])
