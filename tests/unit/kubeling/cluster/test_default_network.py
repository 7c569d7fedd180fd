"""The pod network that a new cluster gets if its options name none."""

from ipaddress import IPv4Network

import pytest

from kubeling.cluster.container import lifecycle
from kubeling.cluster.container.request import StartRequest
from kubeling.cluster.lifecycle.preparation import layout_for
from kubeling.cluster.settings import network, sandbox
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.network import obstacle
from kubeling.cluster.settings.overrides import override, with_user_defaults
from tests.support.kubeling.cluster.directories import ENV, machine

__all__ = ['machine']


@pytest.fixture(autouse=True)
def _with_private_addresses(_without_private_addresses, machine, monkeypatch):
    monkeypatch.setattr(network, 'obstacle', obstacle)


@pytest.mark.parametrize(
    ('given', 'is_linux', 'is_private'),
    [({}, True, True), ({}, False, False), ({'nodes': 0}, True, False), ({'pod_network': 'loopback'}, True, False)],
)
def test_only_real_nodes_on_linux_get_private_addresses_unasked(monkeypatch, given, is_linux, is_private):
    monkeypatch.setattr(network, 'IS_LINUX', is_linux)
    assert network.with_default(override(**given), ClusterSettings()).values.is_private is is_private


@pytest.mark.parametrize('why', ['', 'no namespaces'])
def test_private_addresses_need_only_the_kernels_consent(machine, monkeypatch, why):
    machine |= dict.fromkeys(map(IPv4Network, ['10.0.0.0/8', '172.28.1.0/24', '172.29.1.0/24']), 'vpn0')
    monkeypatch.setattr(sandbox, 'why_not_private', lambda *_: why)
    assert obstacle(ClusterSettings()) == why
    assert network.with_default(override(), ClusterSettings()).values.is_private == (not why)


def test_this_machine_does_not_choose_the_network_of_pods_that_run_elsewhere(tmp_path, base):
    given = override(port_base=base)
    assert layout_for(tmp_path, given, ENV).settings.is_private
    assert not layout_for(tmp_path, given, ENV, has_pods_here=False).settings.is_private
    assert not lifecycle._planned(tmp_path, StartRequest(given, None, trust=False), ENV).settings.is_private


@pytest.mark.parametrize(
    'given', [{'control_plane': 'upstream'}, {'pod_range': '10.1.0.0/16'}, {'service_range': '10.2.0.0/16'}], ids=str
)
def test_a_range_or_upstreams_control_plane_implies_private_addresses(tmp_path, given):
    assert network.chosen(Layout(tmp_path), override(nodes=0, **given)).settings.is_private


@pytest.mark.parametrize(
    ('given', 'is_copy', 'added'),
    [
        ({}, False, {'pod_network', 'pod_range', 'labels'}),
        ({}, True, {'labels'}),
        ({'pod_network': 'loopback'}, False, {'labels'}),
        ({'control_plane': 'upstream'}, False, {'pod_range', 'labels'}),
    ],
)
def test_a_new_cluster_gets_only_the_users_defaults_that_fit_it(given, is_copy, added):
    defaults = override(pod_network='private', pod_range='10.1.0.0/16', labels='a=b')
    assert with_user_defaults(override(**given), defaults, is_copy=is_copy) == defaults.only(*added) | override(**given)
