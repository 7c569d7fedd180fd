"""Fixtures: two agents' proxies in one process, joined by a real TLS link."""

import asyncio
import contextlib
import os
import socket
from functools import partial

import pytest

from kclient.store import Store
from kcore.env import Env
from kcore.network.tls import Identity
from knode.network.mesh import ingress, offers
from knode.network.mesh.carrier import Carrier
from knode.network.mesh.inbound import Listener
from knode.network.mesh.outbound import Dialler
from knode.network.mesh.peers import Peer, Table
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from kubeling.cluster.pki.certificates import Authority
from kubeling.cluster.pki.credentials import Leaf
from tests.lab.waiting import until
from tests.support.knode.network.mesh.addresses import CLIENT, FAR, NEAR, POD, VIP

PORT = 14_000 + os.getpid() // 20 % 2_000


@pytest.fixture(scope='module')
def identity(tmp_path_factory):
    folder = tmp_path_factory.mktemp('pki')
    env = Env.real()
    signer = Authority(folder, env)

    def make(user, *groups, serves=()):
        return Identity(env, signer.ensure(Leaf(user + ''.join(groups), user, groups, serves)), [folder / 'ca.crt'])

    return make


class Pair:
    def __init__(self, identity, stack):
        env = Env.real()
        self.identity = identity
        self.stack = stack
        self.loop = asyncio.get_running_loop()
        self.near, self.far = (Work(env, lambda: 24) for _ in range(2))
        self.ports = Ports(self.near, lambda *why: None)
        self.offers = offers.Offers()
        self.nodes = {'near'}
        self.sock = stack.enter_context(socket.create_server(('127.0.0.1', 0)))
        self.table = Table([NEAR], [Peer('far', FAR, *self.sock.getsockname())], ())
        tls = identity('system:node:near', 'system:nodes').client
        dialler = partial(Dialler, env=env, ports=self.ports, tls=tls, warn=lambda *event: None)
        self.near.remote = self.carrier = Carrier('10.99.0.1', self.table, self.near, dialler)
        self.services, self.far_ports = (
            Store({ingress.INDEX: ingress.proxy_addresses}),
            Ports(self.far, lambda *why: None),
        )
        stack.callback(self.far_ports.close)
        self.pod = self.keep(socket.create_server((POD, PORT)))

    def keep(self, sock):
        sock.setblocking(False)
        return self.stack.enter_context(sock)

    async def listen(self):
        is_ingress = partial(ingress.is_ingress, self.services, self.far_ports)
        self.listener = Listener(
            self.far, self.offers, is_node=self.nodes.__contains__, is_pod=POD.__eq__, is_ingress=is_ingress
        )
        self.stack.callback(self.listener.close)
        await self.listener.start(self.sock.dup(), self.identity('far', serves=('127.0.0.1',)).server())

    def lead_to(self, *addresses, service='d/s'):
        target = Target(service, 'd/s', tuple(Backend(ip, PORT) for ip in addresses))
        self.ports.set('d/s', Plan({Frontend(protocol, VIP, PORT): target for protocol in ('TCP', 'UDP')}, {}))

    def dial(self):
        return self.keep(socket.create_connection((VIP, PORT), source_address=(CLIENT, 0)))

    async def connect(self):
        return self.dial(), self.keep((await self.loop.sock_accept(self.pod))[0])

    async def read(self, sock):
        found = bytearray()
        while data := await self.loop.sock_recv(sock, 1 << 16):
            found += data
        return found

    async def write(self, sock, data):
        await self.loop.sock_sendall(sock, data)
        sock.shutdown(socket.SHUT_WR)


@pytest.fixture
async def pair(identity):
    with contextlib.ExitStack() as stack:
        made = Pair(identity, stack)
        await made.listen()
        await made.carrier.follow(made.table)
        await made.carrier.tried()
        made.lead_to(POD)
        yield made
        made.ports.close()
        await made.carrier.close()
    await until(lambda: not made.listener.links)
    await until(lambda: not any(work.connections or work.flows or work.relays for work in (made.near, made.far)))
