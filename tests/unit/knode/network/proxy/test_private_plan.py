"""The frontends of a node with a network of its own, and published ports."""

from dataclasses import replace

import pytest

from kcore.contracts.private import PublishedPort
from knode.network.mesh import offers
from knode.network.proxy.model import Backend, Frontend
from knode.network.proxy.plan import NodeFacts, agent_ports, host_ports, plan, published_ports
from tests.support.knode.network.proxy.objects import endpoint, piece, service

NODE = '10.244.0.1'
PUBLISHED = tuple(map(PublishedPort.parse, ('8080:80', '8081:30080', '8082:80/udp', '6443:81')))
FACTS = NodeFacts(
    'n1',
    '127.128.0.1',
    reserved=frozenset({('127.0.0.1', 6443)}),
    private=(NODE,),
    agent_ports=(10250,),
    published=PUBLISHED,
)


def places(made):
    return {(f.ip, f.port, 'node' if f.on_node else '') for f in made.targets}


def test_a_node_port_is_served_on_the_machine_and_in_the_node_and_a_load_balancer_is_published():
    ports = [{'name': 'web', 'port': 80, 'nodePort': 30080}]
    inside = {('10.96.0.5', 80, ''), ('127.128.0.1', 30080, ''), (NODE, 30080, 'node'), ('127.0.0.1', 8081, '')}
    made = service(type='NodePort', clusterIP='10.96.0.5', ports=ports)
    assert places(plan(made, [piece(endpoint(2))], FACTS)) == inside
    made['spec'] |= {'type': 'LoadBalancer', 'loadBalancerSourceRanges': ['192.0.2.0/24']}
    made['status'] = {'loadBalancer': {'ingress': [{'ip': '127.192.0.2'}]}}
    planned = plan(made, [piece(endpoint(2))], FACTS)
    assert places(planned) == inside | {('127.192.0.2', 80, ''), ('127.0.0.1', 8080, '')}
    assert not planned.targets[Frontend('TCP', '127.0.0.1', 8080)].allows('127.0.0.1')


@pytest.mark.parametrize(
    ('port', 'served'),
    [({'hostPort': 80}, {(NODE, 80, 'node'), ('127.0.0.1', 8080, '')}), ({'hostPort': 81}, {(NODE, 81, 'node')}),
     ({'hostPort': 6443, 'hostIP': '127.0.0.1'}, {('127.0.0.1', 6443, 'node')}), ({'hostPort': 10250}, set()),
     ({'hostPort': 80, 'hostIP': '127.128.0.1'}, set()), ({'hostPort': 80, 'hostIP': '192.0.2.1'}, set())],
)  # fmt: skip
def test_a_host_port_of_a_private_node_takes_only_a_published_port_of_the_machine(port, served):
    spec = {'containers': [{'ports': [{'containerPort': 8000, **port}]}]}
    pod = {'metadata': {'name': 'p', 'namespace': 'd'}, 'spec': spec, 'status': {'podIP': '10.244.0.2'}}
    planned = host_ports(pod, FACTS, own=True)
    assert places(planned) == served
    assert bool(planned.warnings) == (not served)


def pod_with_ports(**spec):
    """Its main container has the port 30080, its sidecar 80, and its init container 81."""
    main, sidecar, init = ({'ports': [{'containerPort': n, 'hostPort': n}]} for n in (30080, 80, 81))
    spec |= {'containers': [main], 'initContainers': [sidecar | {'restartPolicy': 'Always'}, init]}
    return {'metadata': {'name': 'p', 'namespace': 'd'}, 'spec': spec, 'status': {'podIP': '10.244.0.2'}}


def test_as_on_a_kubelet_only_main_containers_get_host_ports():
    assert places(host_ports(pod_with_ports(), FACTS, own=True)) == {(NODE, 30080, 'node'), ('127.0.0.1', 8081, '')}


def test_the_ports_of_a_sidecar_are_published_and_offered_to_other_machines_but_not_those_of_an_init_container():
    published = published_ports(pod_with_ports(hostNetwork=True), FACTS)
    assert places(published) == {('127.0.0.1', 8080, ''), ('127.0.0.1', 8081, '')}
    assert [frontend.port for frontend in offers.of_pod(pod_with_ports())] == [30080, 80]


def test_the_agents_api_is_relayed_from_the_address_of_a_private_node():
    [(frontend, target)] = agent_ports(FACTS).targets.items()
    assert (frontend, target.backends) == (Frontend('TCP', NODE, 10250, True), (Backend('127.128.0.1', 10250),))
    assert not agent_ports(replace(FACTS, private=())).targets
