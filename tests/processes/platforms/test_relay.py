"""The relay of a container's published ports. It listens on all addresses, so it runs in a network of its own."""

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, socket
from kcore.env import Env
from kubeling.cluster.container import relay
from kubeling.cluster.container.ports import Port

def talk():
    server = socket.create_server(('127.0.0.1', 80))
    client = socket.create_connection(('127.0.0.1', 61000))
    client.sendall(b'after a half close')
    client.shutdown(socket.SHUT_WR)
    with server.accept()[0] as peer:
        peer.sendall(peer.makefile('rb').read())
    print(client.makefile().read())
    print('neighbour:', socket.create_connection(('127.0.0.1', 61000), source_address=('127.0.0.2', 0)).recv(1))

    server, first, second = (socket.socket(type=socket.SOCK_DGRAM) for _ in range(3))
    server.bind(('127.0.0.1', 53))
    first.sendto(b'first', ('127.0.0.1', 61001))
    second.sendto(b'second', ('127.0.0.1', 61001))
    for datagram in [server.recvfrom(9), server.recvfrom(9)]:
        server.sendto(*datagram)
    print(first.recv(9), second.recv(9))

async def main():
    await relay.listen([Port('127.0.0.1', 80), Port('127.0.0.1', 53, 'udp')], relay.Neighbours.find(Env.real()))
    await asyncio.to_thread(talk)

socket.setdefaulttimeout(20)
asyncio.run(main())
"""


@pytest.mark.needs('root', 'busybox', 'util-linux')
def test_streams_and_datagrams_are_carried_but_not_those_of_a_neighbour():
    argv = ['unshare', '--net', 'sh', '-c', 'busybox ip link set lo up && exec "$0" -c "$1"', sys.executable, PROGRAM]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == ['after a half close', "neighbour: b''", "b'first' b'second'"], done.stderr
