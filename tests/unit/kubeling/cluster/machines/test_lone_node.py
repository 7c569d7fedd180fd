"""The settings with which `kctl agent` runs a node in a cluster of `kctl cluster up`."""

import pytest

from kcore.env import Env
from kubeling.cluster.directory import started
from kubeling.cluster.machines import lone_node
from kubeling.cluster.settings.overrides import override
from tests.support.kubeling.cluster.directories import machine

__all__ = ['machine']
ENV = Env.real()


@pytest.fixture
def settings(tmp_path, monkeypatch):
    """Gives the settings that the agent would run with."""
    monkeypatch.setattr(lone_node.process, 'main', lambda name, run, config: config)

    def of(server='https://127.0.0.1:6443', **given):
        node = lone_node.LoneNode(tmp_path / 'node', server, override(machine='n1', **given), '127.0.0.9', '')
        return node.run(None, ENV)

    return of


def test_a_lone_node_remembers_its_image_sources_and_its_directory(settings, tmp_path):
    assert settings(image_sources=('catalogue',)).image_sources == settings().image_sources == ('catalogue',)
    assert not started.is_foreign(tmp_path / 'node', ENV)


@pytest.mark.usefixtures('machine')
@pytest.mark.parametrize(('port', 'block'), [(':7102', 6), (':7103', 7), ('', 4)])
def test_a_private_node_has_the_block_of_loopback_addresses_of_its_cluster(settings, port, block):
    assert settings(f'https://127.0.0.1{port}', pod_network='private').loopback_block == block
