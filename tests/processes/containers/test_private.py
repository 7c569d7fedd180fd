"""A cluster with `--pod-network private`: each node is a machine of its own."""

import asyncio
import socket
from ipaddress import IPv4Address, IPv4Network

from kclient.catchup import caught_up
from kcore.contracts.balancer import entries_of, served_port
from kcore.contracts.capabilities import TRACED_ROW_START
from kcore.contracts.ingress import INGRESSES
from kcore.contracts.private import CLUSTER_CIDR, SERVICE_CIDR, machine_address
from kcore.meta.gvk import ENDPOINTS, NODES, SERVICES
from tests.support.containers.policies import NAMES, open_model, tables
from tests.support.containers.private import from_machine, from_pod, serve


async def test_pods_have_private_addresses_and_take_no_port_of_the_machine(private_pods):
    pods = private_pods
    published = private_pods.machine.published
    port = pods.machine.port_base + 99
    container = {'ports': [{'containerPort': 80, 'hostPort': 18090}]}
    status = await serve(pods, 'web', 80, port, container=container, nodeName='node-1')
    ports = [{'name': 'a', 'port': 81, 'targetPort': 80, 'nodePort': 30080}]
    spec = {'selector': {'name': 'web'}, 'ports': ports, 'type': 'LoadBalancer'}
    await pods.make(SERVICES, 'web', spec=spec)
    plain = await pods.make(SERVICES, 'plain', spec={'selector': {'name': 'web'}, 'ports': [{'port': port}]})
    assert IPv4Address(status['podIP']) in IPv4Network(CLUSTER_CIDR)
    assert IPv4Address(plain['spec']['clusterIP']) in IPv4Network(SERVICE_CIDR)

    node = status['hostIP']
    other = await pods.client.get(NODES, 'node-2')
    await pods.event('EnsuredLoadBalancer')
    await caught_up(pods.client)
    [entry] = entries_of(await pods.client.get(SERVICES, 'web', pods.namespace))
    for frontend in (
        (entry['ip'], served_port(entry, 81)),
        (machine_address(other), 30080),
        ('127.0.0.1', published[30080]),
        ('127.0.0.1', published[18090]),
    ):
        await from_machine(*frontend, f'web {node}')
    assert pods.kubectl('get', '--raw', f'/api/v1/namespaces/{pods.namespace}/services/web:81/proxy/') == f'web {node}'

    targets = f'{status["podIP"]}:80', f'plain:{port}', f'{node}:30080', f'{node}:18090', f'{entry["ip"]}:81'
    answers = await from_pod(pods, 'client', *targets, nodeName='node-2')
    client = (await pods.until('client', bool))['status']['podIP']
    assert answers == [f'web {seen}' for seen in (client, client, node, client, node)]
    if TRACED_ROW_START in pods.machine.printed:  # its sockets are the machine's
        return
    for free in (port, 18090):
        socket.create_server(('', free)).close()


async def test_each_node_has_its_own_ports_name_and_localhost_for_pods_with_host_network(private_pods):
    pods = private_pods
    probe = {'host': '127.0.0.1'}
    declared = {'ports': [{'containerPort': 9100}]} if TRACED_ROW_START in pods.machine.printed else {}  # for --publish
    one, two = await asyncio.gather(
        serve(pods, 'a', 80, 9100, container=declared, probe=probe, hostNetwork=True, nodeName='node-1'),
        serve(pods, 'b', 80, probe=probe, hostNetwork=True, nodeName='node-2'),
    )
    for status, name in ((one, 'node-1'), (two, 'node-2')):
        node = await pods.client.get(NODES, name)
        assert node['status']['addresses'][0] == {'type': 'InternalIP', 'address': status['podIP']}
    await pods.make(SERVICES, 'b', spec={'selector': {'name': 'b'}, 'ports': [{'port': 80}]})
    kubelet = f'{two["podIP"]}:{node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"]}'
    spec = {'hostNetwork': True, 'dnsPolicy': 'ClusterFirstWithHostNet', 'nodeName': 'node-1'}
    answers = await from_pod(pods, 'client', 'localhost:80', 'node-1:80', 'b:80', kubelet, **spec)
    assert answers[:3] == ['node-1 127.0.0.1', f'node-1 {one["podIP"]}', f'node-2 {one["podIP"]}']
    assert len(answers) == 4, 'the kubelet accepts the connection, and ends it for lack of TLS'
    await from_machine('127.0.0.1', pods.machine.published[9100], 'node-1 169.254.1.1')

    pods.machine.kill('node-1')
    assert await from_pod(pods, 'later', 'localhost:80', **spec) == ['node-1 127.0.0.1']


async def test_a_pod_reaches_and_verifies_the_api_server_at_its_endpoint_and_its_service(private_pods):
    [subset] = (await private_pods.client.get(ENDPOINTS, 'kubernetes', 'default'))['subsets']
    script = """
import socket, ssl, sys
tls = ssl.create_default_context(cafile='/var/run/secrets/kubernetes.io/serviceaccount/ca.crt')
for place in sys.argv[1:]:
    host, port = place.split(':')
    tls.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host)
    print(place)
"""
    address = subset['addresses'][0]['ip']
    services = IPv4Network(SERVICE_CIDR)
    assert IPv4Address(address) not in services  # kube-proxy would refuse its port
    places = [f'{address}:{subset["ports"][0]["port"]}', f'{services[1]}:443']
    found = await private_pods.output('p', 'python3', '-c', script, *places, image='docker.io/python')
    assert found.split() == places


async def test_the_ingress_is_reached_at_its_cluster_ip_and_a_published_port_and_is_not_localhost(private_pods):
    pods = private_pods
    status = await serve(pods, 'web', 80)
    await pods.make(SERVICES, 'web', spec={'selector': {'name': 'web'}, 'ports': [{'port': 80}]})
    path = {'path': '/', 'pathType': 'Prefix', 'backend': {'service': {'name': 'web', 'port': {'number': 80}}}}
    await pods.make(INGRESSES, 'web', spec={'rules': [{'host': 'site.test', 'http': {'paths': [path]}}]})
    await from_machine('127.0.0.1', pods.machine.published[80], f'web {status["hostIP"]}')
    assert await from_pod(pods, 'client', 'kubeling-ingress.kube-system:80') == [f'web {status["hostIP"]}']


async def test_network_policies_hold_between_private_pods(private_machine, registry):
    async with open_model(private_machine, registry) as model:
        await asyncio.gather(*map(model.start, NAMES))
        for title in ('ingress selectors', 'egress selectors', 'ip blocks'):
            policies, reaches = tables(model.ip)[title]
            await model.apply(**policies)
            await model.expect(title, reaches)
