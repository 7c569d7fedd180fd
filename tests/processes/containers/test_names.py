"""The names that pods resolve beyond those of Services: the machine, nodes, and what `coredns-custom` adds."""

import contextlib
import socket

from kcore.contracts.clusterdns import ADDRESS_ANNOTATION
from kcore.meta.gvk import CONFIGMAPS, NODES, PODS, SERVICES
from kcore.meta.objects import annotations_of
from tests.support.knode.network.gaps import failing_cases
from tests.support.ports import free_port

SERVER = r"""
import socket
s = socket.socket(type=socket.SOCK_DGRAM)
s.bind(('', 53))
while True:
    query, client = s.recvfrom(512)
    question = query[12 : query.index(0, 12) + 5]
    record = b'\xc0\x0c\0\1\0\1\0\0\0\5\0\4' + socket.inet_aton('127.7.7.7')
    s.sendto(query[:2] + b'\x81\x80\0\1\0\1\0\0\0\0' + question + record, client)
"""
"""A name server that gives every name the same address."""
CLIENT = """
import socket, sys, time
def resolved(name):
    while True:
        try:
            return socket.gethostbyname(name + '.')
        except socket.gaierror:
            time.sleep(0.1)
socket.create_connection((resolved('host.docker.internal'), int(sys.argv[1])))
print(*map(resolved, sys.argv[2:]))
"""


async def test_a_pod_finds_the_machine_a_node_a_rewritten_name_and_a_stub_domain_behind_a_service(pods):
    await pods.create('stub', 'python3', '-c', SERVER, image='small-python')
    server = await pods.ready('stub')
    labels = {'labels': {'app': 'stub'}}
    await pods.client.patch(PODS, 'stub', {'metadata': labels}, pods.namespace)
    spec = {'selector': labels['labels'], 'ports': [{'port': 53, 'protocol': 'UDP'}]}
    service = await pods.client.create(
        SERVICES, {'metadata': {'name': 'stub', 'namespace': pods.namespace}, 'spec': spec}
    )
    address = service['spec']['clusterIP']
    nodes = (await pods.client.list(NODES)).items
    port = free_port()
    data = {
        'a.override': f'rewrite name shop.test stub.{pods.namespace}.svc.cluster.local',
        'b.server': f'stub.test:53 {{\n forward . {address}\n}}',
    }
    await pods.client.create(
        CONFIGMAPS, {'metadata': {'name': 'coredns-custom', 'namespace': 'kube-system'}, 'data': data}
    )
    with contextlib.ExitStack() as stack:
        for node in nodes:  # stands for one server on all addresses of the machine
            stack.enter_context(
                socket.create_server((annotations_of(node)[ADDRESS_ANNOTATION].partition(':')[0], port))
            )
        names = server['spec']['nodeName'], 'a.stub.test', 'shop.test'
        try:
            found = await pods.output('p', 'python3', '-c', CLIENT, str(port), *names, image='small-python')
        finally:
            await pods.client.delete(CONFIGMAPS, 'coredns-custom', 'kube-system')
    assert found.split() == [server['status']['hostIP'], '127.7.7.7', address]
    assert 'It leads to your machine only here' in ' '.join(failing_cases(pods.machine.data))
