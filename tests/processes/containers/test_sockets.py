"""A pod's own address, ports and localhost, as its programs and its peers see them."""

import asyncio
from pathlib import Path

import pytest

from kcore.meta.gvk import SERVICES
from knode.network.netns.router import GATEWAY
from tests.support.containers import socket_checks
from tests.support.containers.private import from_machine, from_pod, serve

POD_IP = {'env': [{'name': 'POD_IP', 'valueFrom': {'fieldRef': {'fieldPath': 'status.podIP'}}}]}
REFUSED = """
import socket, sys
for port in sys.argv[1:]:
    print(socket.socket().connect_ex(('127.0.0.1', int(port))))
"""
LEAVES_TIME_WAIT = """
import socket, sys
listener = socket.socket()
listener.bind((sys.argv[1], 8093))
listener.listen()
with socket.create_connection(('127.0.0.1', 8093)) as client:
    listener.accept()[0].close()
    client.recv(1)
print('served')
"""
"""A server without SO_REUSEADDR that closes first. The kernel then keeps its port for a minute."""


async def test_sockets_report_the_addresses_that_the_pod_has_used(pods, private_pods):
    command = 'python3', '-c', Path(socket_checks.__file__).read_text(), '$(POD_IP)'
    for space in (pods, private_pods):
        assert (await space.output('p', *command, image='small-python', container=POD_IP)).strip() == 'checked'


async def test_a_new_agent_gives_no_pod_the_closed_connections_of_an_earlier_one(pods, private_pods):
    async def serve_twice(space, host):
        for name in ('earlier', 'later'):
            space.machine.kill('node-2')  # a new agent begins at its first free address
            command = 'python3', '-c', LEAVES_TIME_WAIT, host
            assert (await space.output(name, *command, image='small-python', nodeName='node-2')).strip() == 'served'
            await space.delete(name)

    await asyncio.gather(serve_twice(pods, '0.0.0.0'), serve_twice(private_pods, '127.0.0.1'))


@pytest.mark.needs('busybox')
async def test_a_private_pod_finds_its_address_on_its_interface(private_pods):
    script = 'echo $POD_IP; busybox ip -o -4 address | grep -v " lo "; busybox ifconfig eth0 2>&- | grep "inet "'
    address, by_netlink, by_ioctl = await private_pods.script(script, image='busybox', container=POD_IP)
    assert by_netlink.split()[1:4] == ['eth0', 'inet', f'{address}/32']
    assert f'addr:{address} ' in by_ioctl


async def test_two_pods_listen_on_port_80_and_see_their_clients_addresses(loopback_pods):
    pods = loopback_pods
    container = {'ports': [{'containerPort': 80, 'hostPort': 18092}]}
    a, b = await asyncio.gather(serve(pods, 'a', 80, container=container), serve(pods, 'b', 80))
    spec = {'selector': {'name': 'a'}, 'ports': [{'port': 443, 'targetPort': 80}]}
    direct = await pods.make(SERVICES, 'direct', spec=spec | {'type': 'NodePort'})
    await pods.make(SERVICES, 'relayed', spec=spec | {'sessionAffinity': 'ClientIP'})
    targets = f'{b["podIP"]}:80', f'{a["podIP"]}:80', 'direct:443', 'relayed:443', f'{a["hostIP"]}:18092'
    answers = await from_pod(pods, 'client', *targets)
    client = (await pods.until('client', bool))['status']['podIP']
    assert answers == [f'{name} {client}' for name in 'baaaa']

    await from_machine(a['hostIP'], direct['spec']['ports'][0]['nodePort'], f'a {GATEWAY}')
    assert pods.kubectl('get', '--raw', f'/api/v1/namespaces/{pods.namespace}/pods/b:80/proxy/') == f'b {GATEWAY}'

    api_port = str(pods.machine.port_base + 3)
    codes = await pods.output('local', 'python3', '-c', REFUSED, '80', api_port, image='small-python')
    assert codes.split() == ['111', '111'], "localhost is neither another pod's nor the machine's"
