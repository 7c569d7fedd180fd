"""How denied traffic looks to a traced pod and to its clients. `containers/test_network.py` has the truth tables."""

import asyncio
import contextlib
import socket

import pytest

from kcore.env import Env
from kcore.env.disk import RealDisk
from kcore.ip import IPV4
from kingress.dial import Dialer
from knode.network.policy.saved import PolicyFiles
from knode.node.linux.loopback import AddressMarks
from knode.node.linux.permits import EGRESS, Permit
from knode.node.linux.policies import file_name
from tests.support.knode.network.traced_hosts import CLIENT, POD, SERVER, Hosts
from tests.support.knode.network.two_hosts import FAR, MACHINE

pytestmark = pytest.mark.needs('userns', 'busybox')

OTHER = '10.244.1.2'
NOTHING = frozenset()
WAITING = """
from select import select
streams = [socket() for _ in servers]
for stream, server in zip(streams, servers):
    stream.setblocking(False)
    stream.connect_ex(server)
datagrams = socket(type=SOCK_DGRAM)
datagrams.connect(servers[0])
datagrams.send(b'')
input(f'{select([datagrams], streams, [], 0.2)}\\n')
datagrams.send(b'')
print(datagrams.recv(99).decode())
for stream in streams:
    stream.settimeout(30)
    try:
        print(stream.recv(99).decode())
    except OSError as e:
        print(e.strerror)
"""
"""Dials `servers`, prints which sockets have an answer, waits for a line, and prints what each server says."""
SILENCE = '([], [], [])\n'
FIRST_CLIENTS = """
stream = create_server(('', 8080))
datagrams = socket(type=SOCK_DGRAM)
datagrams.bind(('', 8080))
print('listening')
print(stream.accept()[1][0], datagrams.recvfrom(1, MSG_PEEK)[1][0], datagrams.recvmsg(1)[3][0])
"""
FROM_MACHINE = """
from socket import *
server = '127.64.1.2', 8080
for source in '127.9.0.2', '127.9.0.1':
    sender = socket(type=SOCK_DGRAM)
    sender.bind((source, 0))
    sender.sendto(b'?', server)
    try:
        print(create_connection(server, 30, (source, 0)).recv(1))
    except OSError as e:
        print(e.strerror)
"""


@pytest.fixture
def hosts(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Hosts(stack, tmp_path)


def files_of(hosts, pods='10.244.0.0/16'):
    return PolicyFiles(RealDisk(), hosts.policies, IPV4.range(pods))


async def test_denied_traffic_gets_no_answer_and_passes_once_the_policy_allows_it(hosts):
    hosts.serve(hosts.far)
    assert hosts.pod(SERVER, address=OTHER).stdout.readline() == 'listening\n'
    hosts.routes.set(('10.96.0.9', 80), [(OTHER, 8080)])
    await files_of(hosts).update({}, {POD: NOTHING})
    pod = hosts.pod(f'servers = {[(OTHER, 8080), ("10.96.0.9", 80), (FAR, 8080), (OTHER, 8081)]}{WAITING}')
    assert pod.stdout.readline() == SILENCE
    await files_of(hosts).update({}, {})
    assert pod.communicate('\n')[0].splitlines() == [POD, POD, POD, MACHINE, 'Connection refused']


async def test_a_pod_without_egress_answers_its_clients(hosts):
    await files_of(hosts).update({POD: NOTHING}, {OTHER: NOTHING})
    assert hosts.pod(SERVER, address=OTHER).stdout.readline() == 'listening\n'
    hosts.expect(OTHER, POD)


async def test_a_pod_turns_away_the_programs_of_the_machine_that_it_does_not_admit(hosts):
    friend = int(IPV4.address('127.9.0.1'))
    await files_of(hosts).update({OTHER: frozenset({Permit(((friend, friend),))})}, {})
    pod = hosts.pod(FIRST_CLIENTS, address=OTHER, gateway='10.244.1.1')
    assert pod.stdout.readline() == 'listening\n'
    output = hosts.python(hosts.machine, '-ISc', FROM_MACHINE).stdout.read()
    assert output.splitlines() == ['Connection reset by peer', "b''"]
    assert pod.stdout.read().split() == ['10.244.1.1'] * 3


async def test_damaged_rules_permit_nothing_and_only_their_own_node_removes_them(hosts):
    assert hosts.pod(SERVER, address=OTHER).stdout.readline() == 'listening\n'
    hosts.policies.mkdir()
    (hosts.policies / file_name(POD, EGRESS)).write_text('{"permits":')
    await files_of(hosts, '10.244.1.0/24').update({}, {})
    pod = hosts.pod(f'servers = {[(OTHER, 8080)]}{WAITING}')
    assert pod.stdout.readline() == SILENCE
    await files_of(hosts, '10.244.0.0/24').update({}, {})
    assert pod.communicate('\n')[0].splitlines() == [POD, POD]


async def test_the_ingress_gets_no_answer_from_a_pod_until_that_admits_it(tmp_path):
    pod = '127.95.253.7'
    files = PolicyFiles(RealDisk(), tmp_path, IPV4.range('127.95.253.0/24'))
    await files.update({pod: NOTHING}, {})
    marks = AddressMarks()
    marks.add(pod)
    with contextlib.ExitStack() as stack:
        stack.callback(marks.clear)
        server = stack.enter_context(socket.create_server((pod, 0))).getsockname()
        dialer = stack.enter_context(contextlib.closing(Dialer(Env.real(), ['https://127.0.0.1'], policies=tmp_path)))
        dialling = asyncio.create_task(dialer.dial(*server))
        await asyncio.wait([dialling], timeout=0.2)
        assert not dialling.done()
        await files.update({}, {})
        with await dialling as sock:
            assert sock.getpeername() == server


async def test_a_server_sees_its_node_for_a_masqueraded_client_whose_own_address_is_judged(hosts):
    frontend = '10.96.0.9', 8080
    assert hosts.pod(SERVER, address=OTHER, gateway='10.244.1.1').stdout.readline() == 'listening\n'
    hosts.routes.set(frontend, [(OTHER, 8080)], masquerades=True)
    await files_of(hosts).update({OTHER: NOTHING}, {})
    pod = hosts.pod(f'servers = {[(OTHER, 8080), frontend]}{WAITING}')
    assert pod.stdout.readline() == SILENCE
    client = int(IPV4.address(POD))
    await files_of(hosts).update({OTHER: frozenset({Permit(((client, client),))})}, {})
    assert pod.communicate('\n')[0].splitlines() == [POD, POD, '10.244.1.1']
    streams = (
        f'server = {frontend}' + CLIENT.replace('SOCK_STREAM, SOCK_DGRAM', 'SOCK_STREAM,').partition('\nsock =')[0]
    )
    assert hosts.output(streams) == [f'10.244.1.1 10.96.0.9 8080 {POD}'] * 2
    hosts.routes.set(frontend, [(OTHER, 8080)])
    assert hosts.output(streams) == [f'{POD} 10.96.0.9 8080 {POD}'] * 2
