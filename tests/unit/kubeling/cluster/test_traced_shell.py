"""`kctl shell` in a cluster that traces its pods takes the address of a node."""

import signal
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

from kclient.api import Client
from kclient.errors import ClientError
from kcore.env import Env
from kcore.meta.gvk import NODES
from kubeling.cluster.access import traced_shell
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.plan import ClusterPlan
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings

ENV = Env.real()
HOSTNAME = {'type': 'Hostname', 'address': 'node-2'}


def node_with(*addresses):
    return {'status': {'addresses': list(addresses)}}


@pytest.fixture
def layout(tmp_path):
    made = Layout(tmp_path, ClusterSettings(stores=1, nodes=2))
    ClusterPlan(made, ENV).prepare()
    return made


@pytest.fixture
def traced(monkeypatch):
    """The network and the files of each tracer that would have started. Its command exits with 7."""

    def run_with_network(_, network, covers, *__):
        started.append((network, {path: Path(cover).read_bytes() for path, cover in covers.items()}))
        return 7

    started = []
    monkeypatch.setattr(traced_shell, 'run_with_network', run_with_network)
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    yield started
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def test_the_command_has_the_first_address_and_the_routes_of_its_node(layout, traced, monkeypatch):
    internal = [{'type': 'InternalIP', 'address': address} for address in ('10.244.2.1', 'fd00::1')]
    monkeypatch.setattr(Client, 'get', AsyncMock(return_value=node_with(HOSTNAME, *internal)))
    assert traced_shell.run(layout, 2, {Path('/etc/resolv.conf'): b'ours'}, pytest.fail, ENV) == 7
    Client.get.assert_awaited_once_with(NODES, 'node-2')
    [(network, files)] = traced
    assert (network['address'], network['is_node']) == ('10.244.2.1', True)
    assert Path(network['routes']).is_relative_to(layout.data / 'node-2')
    assert files == {'/etc/resolv.conf': b'ours'}


@pytest.mark.parametrize(
    ('answer', 'why'),
    [
        ({}, 'node-2 has no address yet'),
        (node_with(HOSTNAME), 'node-2 has no address yet'),
        (ClientError('no answer'), 'cannot read the address of node-2: no answer'),
    ],
)
def test_no_command_runs_without_the_address_of_its_node(layout, traced, monkeypatch, answer, why):
    monkeypatch.setattr(Client, 'get', AsyncMock(side_effect=[answer]))
    with pytest.raises(ClusterError, match=why):
        traced_shell.run(layout, 2, {}, pytest.fail, ENV)
    assert not traced
