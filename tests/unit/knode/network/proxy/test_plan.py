"""What the proxy's planner promises, by examples and by properties against the rules written down a second time."""

from dataclasses import replace
from functools import partial
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kcore.contracts.ingress import PROXY_SERVICE_LABELS
from knode.network.proxy.choice import Choice
from knode.network.proxy.model import Backend, Frontend
from knode.network.proxy.plan import NodeFacts, host_ports, near, plan
from knode.network.proxy.route import Route
from tests.support.cost import steps
from tests.support.knode.network.proxy.objects import IP, PORT, endpoint, piece, service

FACTS = NodeFacts('n1', '127.128.0.1', 'east')


def led(made: Any, frontend: Frontend = PORT) -> list[str]:
    target = made.targets.get(frontend)
    return [b.ip for b in target.backends] if target else []


def test_a_cluster_ip_leads_to_each_ready_endpoint_once():
    slices = [piece(endpoint(2), endpoint(3, ready=False)), piece(endpoint(2), endpoint(4), name='s-0')]
    made = plan(service(), slices, FACTS)
    assert led(made) == ['127.64.1.2', '127.64.1.4']
    assert made.targets[PORT].port_name == 'd/s:web'


def test_only_the_service_of_the_api_leads_through_the_balancer_of_the_machine():
    facts = NodeFacts('n', '10.0.0.1', api_balancer=('127.0.0.1', 6443))
    api = service() | {'metadata': {'namespace': 'default', 'name': 'kubernetes'}}
    found = [plan(s, [piece(endpoint(2))], facts).targets[PORT].backends[0].via for s in (api, service())]
    assert found == [('127.0.0.1', 6443), None]


def test_an_endpoint_without_a_ready_condition_counts_as_ready():
    assert led(plan(service(), [piece({'addresses': ['127.64.1.2']})], FACTS)) == ['127.64.1.2']


def test_terminating_endpoints_serve_only_when_none_is_ready():
    ending = endpoint(2, ready=False, serving=True, ending=True)
    dead = endpoint(3, ready=False, serving=False, ending=True)
    assert led(plan(service(), [piece(ending, dead)], FACTS)) == ['127.64.1.2']
    assert led(plan(service(), [piece(ending, dead, endpoint(4))], FACTS)) == ['127.64.1.4']
    assert PORT not in plan(service(), [piece(dead)], FACTS).targets


@pytest.mark.parametrize(
    'spec',
    [
        {'clusterIP': 'None'},
        {'clusterIP': ''},
        {'type': 'ExternalName', 'externalName': 'x', 'clusterIP': None},
        {'labels': {'service.kubernetes.io/service-proxy-name': 'other'}},
        {'labels': {'service.kubernetes.io/headless': ''}},
    ],
)
def test_services_that_the_proxy_does_not_handle_get_no_frontends(spec):
    assert not plan(service(**spec), [piece(endpoint(2))], FACTS).targets


@pytest.mark.parametrize('label', ['service.kubernetes.io/headless', 'service.kubernetes.io/service-proxy-name'])
def test_a_slice_with_a_label_that_kube_proxy_avoids_gets_no_connections(label):
    avoided = piece(endpoint(3)) | {'metadata': {'name': 's-2', 'labels': {label: ''}}}
    assert led(plan(service(), [piece(endpoint(2)), avoided], FACTS)) == ['127.64.1.2']


@pytest.mark.parametrize(
    'slices',
    [
        [piece(endpoint(2), kind='IPv6')],
        [piece(endpoint(2), protocol='UDP')],
        [piece(endpoint(2), port=None)],
        [{**piece(endpoint(2)), 'ports': [{'name': 'other', 'port': 1}]}],
    ],
)
def test_slices_of_other_families_protocols_and_names_are_left_out(slices):
    assert not plan(service(), slices, FACTS).targets


def test_ports_of_one_number_and_two_protocols_are_two_frontends():
    ports = [{'name': 'a', 'port': 80, 'protocol': 'TCP'}, {'name': 'b', 'port': 80, 'protocol': 'UDP'}]
    both = {
        **piece(endpoint(2)),
        'ports': [{'name': n, 'port': 8080, 'protocol': p} for n, p in (('a', 'TCP'), ('b', 'UDP'))],
    }
    assert {*plan(service(ports=ports), [both], FACTS).targets} == {PORT, Frontend('UDP', IP, 80)}


def test_a_node_port_is_served_at_the_nodes_own_address_and_with_policy_local_leads_to_its_own_pods():
    ports = [{'name': 'web', 'port': 80, 'protocol': 'TCP', 'nodePort': 30080}]
    slices = [piece(endpoint(2), endpoint(3, node='n2'))]
    node_port = Frontend('TCP', '127.128.0.1', 30080)
    made = plan(service(type='NodePort', ports=ports), slices, FACTS)
    assert led(made, node_port) == led(made) == ['127.64.1.2', '127.64.2.3']
    assert [frontend for frontend, target in made.targets.items() if target.masquerades] == [node_port]
    made = plan(service(type='NodePort', ports=ports, externalTrafficPolicy='Local'), slices, FACTS)
    assert not any(target.masquerades for target in made.targets.values())
    assert (led(made, node_port), led(made)) == (['127.64.1.2'], ['127.64.1.2', '127.64.2.3'])
    made = plan(service(type='ClusterIP', ports=ports), slices, FACTS)
    assert node_port not in made.targets


def test_external_addresses_and_those_of_load_balancers_are_served():
    ingress = [{'ip': '127.0.0.8'}, {'ip': '127.0.0.9', 'ipMode': 'Proxy'}, {'hostname': 'x'}]
    made = plan(
        service(
            type='LoadBalancer',
            externalIPs=['127.0.0.7', '::1'],
            loadBalancerSourceRanges=['127.64.0.0/16'],
            status={'loadBalancer': {'ingress': ingress}},
        ),
        [piece(endpoint(2))],
        FACTS,
    )
    assert {f.ip for f in made.targets} == {IP, '127.0.0.7', '127.0.0.8'}
    balanced = made.targets[Frontend('TCP', '127.0.0.8', 80)]
    assert [balanced.allows(c) for c in ('127.64.9.9', '127.0.0.1')] == [True, False]


def test_a_health_check_port_counts_the_nodes_own_ready_endpoints():
    local = {'type': 'LoadBalancer', 'externalTrafficPolicy': 'Local', 'healthCheckNodePort': 31000}
    ends = endpoint(4, ready=False, serving=True, ending=True)
    for endpoints, count in (((endpoint(2), endpoint(3), endpoint(4, node='n2')), 2), ((ends,), 0), ((), 0)):
        health = plan(service(**local), [piece(*endpoints)], FACTS).health
        assert health[31000].local == count
    assert not plan(service(**local | {'externalTrafficPolicy': 'Cluster'}), [piece(endpoint(2))], FACTS).health


def test_topology_hints_apply_only_if_every_endpoint_has_one_and_some_are_for_this_zone():
    east, west = ({'hints': {'forZones': [{'name': z}]}} for z in ('east', 'west'))
    assert led(plan(service(), [piece(endpoint(2, **east), endpoint(3, **west))], FACTS)) == ['127.64.1.2']
    for endpoints in ((endpoint(2, **east), endpoint(3)), (endpoint(2, **west), endpoint(3, **west))):
        assert led(plan(service(), [piece(*endpoints)], FACTS)) == ['127.64.1.2', '127.64.1.3']
    nowhere = NodeFacts('n1', '127.128.0.1')
    assert len(led(plan(service(), [piece(endpoint(2, **east), endpoint(3, **west))], nowhere))) == 2


def test_session_affinity_lasts_three_hours_by_default():
    assert plan(service(), [piece(endpoint(2))], FACTS).targets[PORT].affinity_s == 0
    sticky = service(sessionAffinity='ClientIP')
    assert plan(sticky, [piece(endpoint(2))], FACTS).targets[PORT].affinity_s == 10_800
    sticky['spec']['sessionAffinityConfig'] = {'clientIP': {'timeoutSeconds': 9}}
    assert plan(sticky, [piece(endpoint(2))], FACTS).targets[PORT].affinity_s == 9


BACKENDS = (Backend('127.64.1.2', 1, 'n1'), Backend('127.64.2.2', 1, 'n2'), Backend('10.0.0.1', 1, 'far'))


@pytest.mark.parametrize(
    ('client', 'nodes'),
    [('127.64.1.77', ['n1']), ('127.64.2.3', ['n2']), ('127.64.3.3', []), ('127.0.0.1', ['n1', 'n2'])],
)
def test_the_node_of_a_client_is_derived_from_its_address(client, nodes):
    assert [b.node for b in near(BACKENDS, client, 24)] == nodes


ENDPOINTS = st.lists(
    st.builds(
        lambda n, node, ready, serving, ending: endpoint(n, node=node, ready=ready, serving=serving, ending=ending),
        st.integers(2, 9),
        st.sampled_from(['n1', 'n2', 'n3']),
        st.booleans(),
        st.booleans(),
        st.booleans(),
    ),
    max_size=8,
    unique_by=lambda e: e['addresses'][0],
)


@given(ENDPOINTS, st.sampled_from(['Cluster', 'Local']), st.sampled_from(['Cluster', 'Local']), st.data())
def test_every_frontend_leads_to_exactly_what_the_rules_of_upstream_allow(endpoints, internal, external, data):
    """The expected result restates CategorizeEndpoints: the first non-empty group, of all nodes or of the policy's."""
    cut = data.draw(st.integers(0, len(endpoints)))
    slices = data.draw(st.permutations([piece(*endpoints[:cut], name='a'), piece(*endpoints[cut:], name='b')]))
    ports = [{'name': 'web', 'port': 80, 'protocol': 'TCP', 'nodePort': 30080}]
    spec = service(type='NodePort', ports=ports, internalTrafficPolicy=internal, externalTrafficPolicy=external)
    made = plan(spec, slices, FACTS)

    def first_group(of: list[dict[str, Any]]) -> list[str]:
        ready = [e for e in of if e['conditions']['ready']]
        last = [e for e in of if e['conditions']['serving'] and e['conditions']['terminating']]
        return sorted(e['addresses'][0] for e in ready or last)

    here = [e for e in endpoints if e['nodeName'] == 'n1']
    assert led(made, Frontend('TCP', '127.128.0.1', 30080)) == first_group(here if external == 'Local' else endpoints)
    target = made.targets.get(PORT)
    if internal == 'Cluster':
        assert led(made) == first_group(endpoints)
        return
    for node in ('n1', 'n2', 'n3'):
        found = near(target.backends, f'127.64.{node[1:]}.99', 24) if target else ()
        assert sorted(b.ip for b in found) == first_group([e for e in endpoints if e['nodeName'] == node])


def pod(*ports: dict[str, Any], **changes: Any) -> dict[str, Any]:
    status = {'podIP': '127.64.1.2', 'phase': 'Running', 'conditions': [{'type': 'Ready', 'status': 'True'}]}
    spec = {'containers': [{'name': 'c', 'ports': [*ports]}], 'hostNetwork': changes.pop('host', False)}
    return {'metadata': {'name': 'p', 'namespace': 'd'}, 'spec': spec, 'status': status | changes}


HOST_PORT = {'containerPort': 8080, 'hostPort': 90}


@pytest.mark.parametrize(
    ('given', 'frontends'),
    [
        (pod(HOST_PORT), {Frontend('TCP', '127.128.0.1', 90)}),
        (pod({**HOST_PORT, 'hostIP': '0.0.0.0', 'protocol': 'UDP'}), {Frontend('UDP', '127.128.0.1', 90)}),
        (pod({**HOST_PORT, 'hostIP': '127.0.0.1'}), {Frontend('TCP', '127.0.0.1', 90)}),
        (pod({'containerPort': 90, 'hostPort': 90}), set()),
        (pod({'containerPort': 90}), set()),
        (pod(HOST_PORT, host=True), set()),
        (pod(HOST_PORT, podIP=''), set()),
        (pod(HOST_PORT, phase='Failed'), set()),
        (pod(HOST_PORT, conditions=[]), set()),
    ],
)
def test_host_ports_that_a_program_cannot_take_itself_are_forwarded_while_its_pod_is_ready(given, frontends):
    targets = host_ports(given, FACTS).targets
    assert {*targets} == frontends
    assert all(t.backends == (Backend('127.64.1.2', 8080, 'n1'),) for t in targets.values())


def test_a_host_port_of_a_pod_with_its_own_network_does_not_wait_for_readiness():
    spec = {'containers': [{'ports': [{'hostPort': 80, 'containerPort': 80}]}]}
    unready = {'metadata': {'name': 'p'}, 'spec': spec, 'status': {'podIP': '127.64.1.2'}}
    assert [*host_ports(unready, FACTS, own=True).targets] == [Frontend('TCP', FACTS.address, 80)]


@pytest.mark.parametrize(
    ('servers', 'served', 'relayed'),
    [((), 80, []), ((), 20080, [80]), (('s1', 's2'), 80, [80]), (('s1', 's2'), 20080, [80, 20080])],
)
def test_the_agent_relays_only_what_the_ingress_proxy_does_not_bind(servers, served, relayed):
    status = {'loadBalancer': {'ingress': [{'ip': '127.192.0.1', 'ports': [{'port': served}]}]}}
    facts = replace(FACTS, servers=servers)
    assert not plan(service(type='LoadBalancer', status=status), [], facts).targets
    targets = plan(service(type='LoadBalancer', status=status, labels=PROXY_SERVICE_LABELS), [], facts).targets
    assert targets.keys() == {Frontend('TCP', ip, port) for ip in (IP, '127.192.0.1') for port in relayed}
    for at, target in targets.items():
        assert target.backends == tuple(Backend(at.ip, at.port, via=(IP, served), through=s) for s in servers or [''])
        assert target.pods_only == (at.port != served)


GUARDED = replace(FACTS, address='192.0.2.1', reserved=frozenset({('192.0.2.1', 10251), ('127.0.0.1', 6461)}))
AT_COMPONENT = {'ports': [{'name': 'web', 'port': 10251}]}


@pytest.mark.parametrize(
    'spec',
    [
        AT_COMPONENT | {'externalIPs': ['192.0.2.1']},
        AT_COMPONENT | {'type': 'LoadBalancer', 'status': {'loadBalancer': {'ingress': [{'ip': '192.0.2.1'}]}}},
        {'type': 'NodePort', 'ports': [{'name': 'web', 'port': 80, 'nodePort': 10251}]},
        {'type': 'LoadBalancer', 'externalTrafficPolicy': 'Local', 'healthCheckNodePort': 10251},
    ],
)
def test_no_service_takes_the_port_of_a_component(spec):
    made = plan(service(**spec), [piece(endpoint(2))], GUARDED)
    assert ({f.ip for f in made.targets}, made.health) == ({IP}, {})
    assert made.warnings == ('192.0.2.1:10251/TCP is not served: a component of the cluster has this port',)


@pytest.mark.parametrize(
    ('ip', 'port', 'served'),
    [('', 10251, False), ('0.0.0.0', 10251, False), ('127.0.0.1', 6461, False), ('localhost', 6461, False),
     ('127.1', 6461, False), ('::ffff:127.0.0.1', 6461, False), (IP, 80, False), ('127.64.1.9', 80, False),
     ('198.51.100.1', 443, False), ('127.0.0.1', 8080, True), ('192.0.2.7', 10251, True)],
)  # fmt: skip
def test_a_host_port_takes_no_port_of_a_component_and_no_address_of_others(ip, port, served):
    spec = {'containers': [{'ports': [{'hostIP': ip, 'hostPort': port, 'containerPort': 80}]}]}
    pod = {'metadata': {'name': 'p'}, 'spec': spec, 'status': {'podIP': '127.64.1.2'}}
    made = host_ports(pod, GUARDED, own=True, has_address=lambda ip: ip.startswith('192.0.2.'))
    assert (len(made.targets), len(made.warnings)) == (served, not served)


@pytest.mark.parametrize(
    ('ip', 'port'),
    [('127.0.0.1', 80), ('127.0.0.53', 53), ('127.1.2.3', 80), ('0.0.0.0', 80), ('::ffff:127.0.0.1', 80),
     ('192.0.2.1', 10251)],
)  # fmt: skip
def test_endpoints_on_localhost_or_at_a_component_serve_only_the_machine_itself(ip, port):
    slices = [piece({'addresses': [ip]}, port=port)]
    target = plan(service(), slices, GUARDED).targets[PORT]
    assert [target.allows(c) for c in ('127.0.0.1', '127.64.1.2', '198.51.100.1')] == [True, False, False]
    for namespace, name in (('default', 'kubernetes'), ('kube-system', 'kube-dns')):
        own = service() | {'metadata': {'namespace': namespace, 'name': name}}
        assert plan(own, slices, GUARDED).targets[PORT].allows('127.64.1.2')


@pytest.mark.parametrize(('kind', 'address'), [('FQDN', 'localhost.localdomain'), ('IPv6', '::ffff:7f00:1')])
def test_slices_of_names_and_of_ipv6_lead_nowhere(kind, address):
    assert not plan(service(), [piece({'addresses': [address]}, kind=kind)], FACTS).targets


def wide(ports: int, endpoints: int = 1, **spec: Any) -> Any:
    listed = [{'name': f'p{n}', 'port': n + 1} for n in range(ports)]
    status = {'loadBalancer': {'ingress': [{'ip': '127.192.0.2', 'ports': listed}]}}
    slices = [piece(*map(endpoint, range(endpoints))) | {'ports': listed}]
    return partial(plan, service(ports=listed, status=status, **spec), slices, FACTS)


def test_the_cost_of_a_service_is_linear_in_its_ports():
    assert steps(wide(400, type='LoadBalancer')) < 5 * steps(wide(100, type='LoadBalancer'))


@pytest.mark.parametrize(('ports', 'endpoints', 'served'), [(5000, 1, 4096), (300, 200, 250)])
def test_a_service_past_the_limits_serves_its_first_ports_and_names_the_rest(ports, endpoints, served):
    made = wide(ports, endpoints)()
    assert [f.port for f in made.targets] == [*range(1, served + 1)]
    assert made.warnings[0].startswith(f'{IP}:{served + 1}/TCP and all later ports are not served')


def hinted(n: int, node: str, zone: str) -> dict[str, Any]:
    return endpoint(n, node=node, hints={'forNodes': [{'name': node}], 'forZones': [{'name': zone}]})


@pytest.mark.parametrize(
    ('endpoints', 'wanted'),
    [
        ([hinted(2, 'n1', 'east'), hinted(3, 'n2', 'east')], ['127.64.1.2']),
        ([hinted(3, 'n2', 'east'), hinted(4, 'n3', 'west')], ['127.64.2.3']),
        ([hinted(4, 'n3', 'west'), hinted(5, 'n4', 'south')], ['127.64.3.4', '127.64.4.5']),
        ([hinted(2, 'n1', 'east'), endpoint(3, node='n2')], ['127.64.1.2', '127.64.2.3']),
    ],
    ids=['the node', 'else the zone', 'else all', 'all if one has no hints'],
)
def test_hints_for_nodes_come_before_those_for_zones(endpoints, wanted):
    assert led(plan(service(), [piece(*endpoints)], FACTS)) == wanted


def test_a_pod_on_the_machines_network_gets_its_own_nodes_endpoints_from_any_agent():
    target = plan(service(), [piece(hinted(2, 'n1', 'east'), hinted(3, 'n2', 'east'))], FACTS).targets[PORT]
    work: Any = SimpleNamespace(prefix=lambda: 24, now=lambda: 0.0, rng=Random(1))
    chosen = [[b.node for b in Route(target, Choice()).order(client, work)] for client in ('127.64.2.9', '127.0.0.1')]
    assert chosen == [['n2'], ['n1']]


def test_a_load_balancer_serves_a_privileged_port_also_at_the_shifted_one_of_its_status():
    status = {'loadBalancer': {'ingress': [{'ip': '127.192.0.5', 'ports': [{'port': 20_080, 'protocol': 'TCP'}]}]}}
    made = plan(service(type='LoadBalancer', status=status), [piece(endpoint(2))], FACTS)
    assert [led(made, Frontend('TCP', '127.192.0.5', port)) for port in (80, 20_080)] == [['127.64.1.2']] * 2
