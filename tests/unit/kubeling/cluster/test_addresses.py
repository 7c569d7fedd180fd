"""The addresses that follow from a layout, for pods and for the programs of a user."""

import pytest

from kcore.env import Env
from kstore.errors import Unreachable
from kubeling.cluster.access.store import connect_to_cluster
from kubeling.cluster.plan import advertised_address
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.model import ClusterSettings


def test_private_pods_get_a_relay_only_for_an_api_server_on_localhost(tmp_path):
    private = ClusterSettings(pod_network='private', pod_range='10.1.0.0/16', service_range='10.2.0.0/16')
    server = MachineLayout(tmp_path, private, machine='km1', uid='1', ip='127.0.0.2')
    assert advertised_address(server, 1) == '127.0.0.2:6443'
    assert advertised_address(Layout(tmp_path), 1) == '127.0.0.1:6443'
    assert advertised_address(Layout(tmp_path, private), 1).startswith('10.1.')


def test_the_directory_of_an_agent_leads_to_no_store(tmp_path):
    MachineLayout(tmp_path, ClusterSettings(stores=0, apis=0), machine='km2', uid='2', ip='127.0.0.2').save(Env.real())
    with pytest.raises(Unreachable, match='no member of the built-in store'):
        connect_to_cluster(tmp_path)
