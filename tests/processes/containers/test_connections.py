"""Connections that an agent relays end as direct ones do, on each way to and from a pod."""

import contextlib
import socket
from pathlib import Path

from kclient.catchup import caught_up
from kcore.contracts.balancer import entries_of
from kcore.meta.gvk import SERVICES
from tests.support.conformance.pods import says
from tests.support.containers import lender
from tests.support.containers.lender import PORT, Lender
from tests.support.tcp_steps import compare_with_direct

SEEDS = 40


async def start_lender(pods, name):
    folder = pods.host_path()
    container = {'volumeMounts': [{'name': 'v', 'mountPath': '/v'}]}
    spec = {'image': 'small-python', 'container': container, 'volumes': [{'name': 'v', 'hostPath': {'path': folder}}]}
    await pods.create(name, 'python3', '-c', Path(lender.__file__).read_text(), '/v/socket', **spec)
    pod = await pods.ready(name)
    await says(pods, name, 'lending')
    return Lender(f'{folder}/socket'), pod


async def test_each_relayed_way_is_like_a_direct_connection(pods):
    spec = {'type': 'LoadBalancer', 'selector': {'name': 'b'}, 'ports': [{'port': PORT}], 'sessionAffinity': 'ClientIP'}
    await pods.make(SERVICES, 'b', spec=spec)
    a, pod = await start_lender(pods, 'a')
    b, _ = await start_lender(pods, 'b')
    await caught_up(pods.client)
    service = await pods.client.get(SERVICES, 'b', pods.namespace)
    cluster_ip = service['spec']['clusterIP'], PORT
    balancer = entries_of(service)[0]['ip'], PORT
    machine = 'host.docker.internal' if pods.machine.is_private else pod['status']['hostIP']
    with contextlib.closing(a), contextlib.closing(b), socket.create_server(('', 0)) as program:
        ways = {
            'from the machine': lambda: (socket.create_connection(balancer), b.accept()),
            'to the machine': lambda: (a.connect((machine, program.getsockname()[1])), program.accept()[0]),
            'with session affinity': lambda: (a.connect(cluster_ip), b.accept()),
            'to its own Service': lambda: (b.connect(cluster_ip), b.accept()),
        }
        for way, connect in ways.items():
            for number in range(SEEDS):
                await compare_with_direct(f'{way} {number}', *connect())
