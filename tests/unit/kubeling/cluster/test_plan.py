"""The addresses and authorities that the plan of a cluster gives its components."""

from itertools import pairwise

import pytest
from cryptography import x509

from kcore.env import Env
from kstore.errors import Unreachable
from kubeling.cluster import plan
from kubeling.cluster.access.store import connect_to_cluster
from kubeling.cluster.plan import FRONT_PROXY, STORE_CLIENT, ClusterPlan, advertised_address
from kubeling.cluster.settings.layout import Layout, MachineLayout
from kubeling.cluster.settings.model import ClusterSettings
from kubeling.cluster.settings.overrides import override


def test_private_pods_get_a_relay_only_for_an_api_server_on_localhost(tmp_path):
    private = ClusterSettings(pod_network='private', pod_range='10.1.0.0/16', service_range='10.2.0.0/16')
    server = MachineLayout(tmp_path, private, machine='km1', uid='1', ip='127.0.0.2')
    assert advertised_address(server, 1) == '127.0.0.2:6443'
    assert advertised_address(Layout(tmp_path), 1) == '127.0.0.1:6443'
    assert advertised_address(Layout(tmp_path, private), 1) == '10.1.0.0:6443'


def test_the_directory_of_an_agent_leads_to_no_store(tmp_path):
    MachineLayout(tmp_path, ClusterSettings(stores=0, apis=0), machine='km2', uid='2', ip='127.0.0.2').save(Env.real())
    with pytest.raises(Unreachable, match='no member of the built-in store'):
        connect_to_cluster(tmp_path)


@pytest.fixture(scope='module')
def prepared(tmp_path_factory):
    """A cluster that the tests share, because its keys are slow to make."""
    layout = Layout(tmp_path_factory.mktemp('cluster'), ClusterSettings(stores=1, nodes=1))
    ClusterPlan(layout, Env.real()).prepare()
    return layout


def flags(layout, name):
    [component] = (one for one in ClusterPlan(layout, Env.real()).components() if one.name == name)
    return dict(pairwise(component.flags))


def test_the_api_server_advertises_another_address_only_to_private_pods(prepared):
    private = prepared.changed(override(pod_network='private', pod_range='10.1.0.0/16', service_range='10.2.0.0/16'))
    assert flags(private, 'api-1')['--advertise'] == '10.1.0.0:6443'
    assert '--advertise' not in flags(prepared, 'api-1')


@pytest.mark.parametrize(
    ('nodes', 'is_linux', 'address'), [(1, True, '127.128.0.1'), (0, True, None), (1, False, None)]
)
def test_node_ports_have_an_address_only_with_real_nodes_on_linux(prepared, monkeypatch, nodes, is_linux, address):
    monkeypatch.setattr(plan, 'IS_LINUX', is_linux)
    assert flags(prepared.changed(override(nodes=nodes)), 'api-1').get('--node-port-address') == address


@pytest.mark.parametrize('apis', [0, 1])
def test_only_on_a_server_the_ports_of_the_ingress_are_kept_from_pods(prepared, apis):
    reserved = [*plan._listeners(prepared.changed(override(apis=apis)))]
    assert {('127.0.0.1', 6456), ('127.0.0.1', 6457)}.issubset(reserved) == bool(apis)


@pytest.mark.parametrize(('leaf', 'authority'), [(FRONT_PROXY, 'front-proxy-ca'), (STORE_CLIENT, 'store-ca')])
def test_the_store_and_the_front_proxy_have_authorities_of_their_own(prepared, leaf, authority):
    issued, own = (
        x509.load_pem_x509_certificate((prepared.pki / f'{name}.crt').read_bytes()) for name in (leaf.name, authority)
    )
    issued.verify_directly_issued_by(own)
    assert own.subject.rfc4514_string() == f'CN={authority}'
