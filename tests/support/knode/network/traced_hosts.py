"""Traced pods without a cluster, on a machine in a network namespace that has a link to another host."""

import json
import subprocess
import sys
import tempfile

from knode.network.traced import RouteLinks
from tests.support.knode.network import traced_pod
from tests.support.knode.network.two_hosts import two_hosts

POD = '10.244.0.5'
SERVER = """
from socket import *
from select import select
from sys import stdin
stream = create_server(('', 8080))
datagrams = socket(type=SOCK_DGRAM)
datagrams.bind(('', 8080))
print('listening')
while stdin not in (ready := select([stdin, stream, datagrams], [], [])[0]):
    if stream in ready:
        sock, peer = stream.accept()
        sock.send(peer[0].encode())
        sock.close()
    else:
        peer = datagrams.recvfrom(1)[1]
        datagrams.sendto(peer[0].encode(), peer)
"""
"""Tells each client of port 8080 its address, until its input ends."""
CLIENT = """
for kind in (SOCK_STREAM, SOCK_DGRAM):
    for is_bound in (False, True):
        sock = socket(type=kind)
        if is_bound:
            sock.bind(('', 0))
        sock.connect(server)
        sock.send(b'')
        print(sock.recv(99).decode(), *sock.getpeername(), sock.getsockname()[0])
sock = socket(type=SOCK_DGRAM)
sock.sendto(b'', server)
seen, peer = sock.recvfrom(99)
print(seen.decode(), *peer)
"""


class Hosts:
    def __init__(self, stack, folder):
        self._stack = stack
        self._folder = folder
        self.machine, self.far = stack.enter_context(two_hosts())
        self.routes = RouteLinks(folder / 'routes')
        self.policies = folder / 'policies'

    def python(self, host, *words):
        pipes = {'stdin': subprocess.PIPE, 'stdout': subprocess.PIPE, 'stderr': subprocess.STDOUT}
        return self._stack.enter_context(subprocess.Popen([*host, sys.executable, '-u', *words], text=True, **pipes))

    def serve(self, host):
        server = self.python(host, '-ISc', SERVER)
        assert server.stdout.readline() == 'listening\n'
        return server

    def pod(self, code, **network):
        ranges = ['10.244.0.0/16', '10.96.0.0/16']
        folders = {'routes': str(self.routes.folder), 'policies': str(self.policies)}
        network = {'address': POD, 'ranges': ranges} | folders | network
        folder = tempfile.mkdtemp(dir=self._folder)
        pod = self.python(self.machine, '-m', traced_pod.__name__, folder, json.dumps(network), code)
        pod.tracer = int(pod.stdout.readline())
        return pod

    def output(self, code, **network):
        return self.pod(code, **network).stdout.read().splitlines()

    def expect(self, server, seen):
        """Check that each kind of client reaches the server, which sees it as `seen`."""
        line = f'{seen} {server} 8080'
        assert self.output(f'server = {server!r}, 8080{CLIENT}') == [f'{line} {POD}'] * 4 + [line]
