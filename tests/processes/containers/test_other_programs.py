"""A program that listens on all addresses of the machine never answers in the cluster's place, nor trusts its pods."""

import contextlib
import socket
import subprocess

import pytest

from kclient.catchup import caught_up
from kclient.errors import Invalid
from kcore.contracts.balancer import CONDITION, entries_of
from kcore.contracts.ingress import INGRESSES
from kcore.meta.gvk import SERVICES
from kcore.meta.objects import get_condition
from knode.node.linux.loopback import outer_address
from tests.lab.waiting import until
from tests.support.containers.private import serve

DIAL = """
import socket, sys
for target in sys.argv[1:]:
    host, port = target.split(':')
    with socket.socket() as sock, socket.socket() as bound, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        bound.bind(('', 0))
        print(sock.connect_ex((host, int(port))), bound.connect_ex((host, int(port))))
        datagrams.sendto(b'.', (host, int(port)))
        if 'docker' in host:
            datagrams.recv(1)
"""


@pytest.fixture
def port(private_machine):
    return private_machine.port_base + 98


async def web(pods, port, **spec):
    await serve(pods, 'web', 8080)
    ports = [{'port': port, 'targetPort': 8080}]
    await pods.make(SERVICES, 'web', spec={'selector': {'name': 'web'}, 'ports': ports, **spec})


def urls(pods, target):
    return pods.machine.kctl('url', '-n', pods.namespace, target).stdout.split()


def get(url):
    return subprocess.check_output(['curl', '-sSfk', '--noproxy', '*', url], text=True)


async def test_a_load_balancer_stays_pending_beside_it_and_leaves_it_the_port(private_pods, port):
    pods = private_pods
    with socket.create_server(('', port)):
        await web(pods, port, type='LoadBalancer')
        [url] = urls(pods, 'web')
        assert get(url).startswith('web ')
    assert urls(pods, 'web') == [url]
    await pods.client.patch(SERVICES, 'web', {'metadata': {'labels': {'look': 'again'}}}, pods.namespace)
    await caught_up(pods.client)
    service = await pods.client.get(SERVICES, 'web', pods.namespace)
    assert entries_of(service) == []
    assert f'another program of the machine has the port {port}/TCP' in get_condition(service, CONDITION)['message']
    socket.create_server(('', port)).close()
    await pods.client.delete(SERVICES, 'web', pods.namespace)


async def test_it_gets_no_port_that_the_cluster_shows_while_that_has_no_backend(private_pods, port):
    pods = private_pods
    spec = {'selector': {'name': 'none'}, 'ports': [{'port': port}], 'type': 'LoadBalancer'}
    node_port = (await pods.make(SERVICES, 'idle', spec=spec))['spec']['ports'][0]['nodePort']
    await pods.event('EnsuredLoadBalancer')
    await caught_up(pods.client)
    [entry] = entries_of(await pods.client.get(SERVICES, 'idle', pods.namespace))
    for shown in (port, node_port, pods.machine.published[9100]):
        with pytest.raises(OSError, match='in use'):
            socket.create_server(('', shown)).close()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection((entry['ip'], port)).close()
    await pods.client.delete(SERVICES, 'idle', pods.namespace)
    await caught_up(pods.client)
    socket.create_server(('', port)).close()


@pytest.mark.parametrize(('protocol', 'kind'), [('TCP', socket.SOCK_STREAM), ('UDP', socket.SOCK_DGRAM)])
async def test_no_service_gets_its_port_as_a_node_port(private_pods, protocol, kind):
    spec = {'type': 'NodePort', 'ports': [{'port': 80, 'nodePort': 30_099, 'protocol': protocol}]}
    with socket.socket(type=kind) as program:
        program.bind(('', 30_099))
        with pytest.raises(Invalid, match='another program'):
            await private_pods.make(SERVICES, 'web', spec=spec)


async def test_pods_reach_it_only_as_the_machine_and_from_outside_loopback(private_pods, port):
    block = private_pods.machine.port_base // 100 % 32
    others = [f'127.{first + block}.9.9:{port}' for first in (64, 96, 192)]
    with socket.create_server(('', port)) as program, socket.socket(type=socket.SOCK_DGRAM) as datagrams:
        datagrams.bind(('', port))
        datagrams.setblocking(False)
        targets = *others, f'host.docker.internal:{port}'
        await private_pods.create('p', 'python3', '-c', DIAL, *targets, image='small-python')

        def received():
            with contextlib.suppress(BlockingIOError):
                return datagrams.recvfrom(1)[1]
            return None

        sender = await until(received, within_s=60, what='a datagram')
        datagrams.sendto(b'.', sender)
        await private_pods.phase('p', 'Succeeded')
        assert (await private_pods.logs('p')).splitlines() == ['111 111'] * len(others) + ['0 0']
        program.settimeout(60)
        clients = [sender[0]]
        for _ in range(2):
            connection, (client, _) = program.accept()
            connection.close()
            clients.append(client)
    assert clients == [outer_address()] * 3


async def test_each_host_of_an_ingress_has_a_url_that_needs_no_header(private_pods):
    pods = private_pods
    await web(pods, 80)
    path = {'path': '/', 'pathType': 'Prefix', 'backend': {'service': {'name': 'web', 'port': {'number': 80}}}}
    rules = [
        {'host': host, 'http': {'paths': [path]}} for host in ('shop.test', 'shop.localhost', '*.wide.test', 's.test')
    ]
    await pods.make(INGRESSES, 'front', spec={'rules': rules, 'tls': [{'hosts': ['s.test']}]})
    plain = pods.machine.port_base + 16
    found = urls(pods, 'ingress/front')
    assert found == [
        f'http://shop.test.localhost:{plain}/',
        f'http://shop.localhost:{plain}/',
        f'http://www.wide.test.localhost:{plain}/',
        f'https://s.test.localhost:{plain + 1}/',
    ]
    assert [get(url).split()[0] for url in found] == ['web'] * 4
    await pods.client.delete(INGRESSES, 'front', pods.namespace)
