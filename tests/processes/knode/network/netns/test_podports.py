"""The addresses of pods with networks of their own on the host's network."""

import asyncio
import contextlib
import ctypes
import os
import socket
from collections.abc import AsyncIterator, Iterator
from itertools import pairwise
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from kcore.env import Env
from kcore.tasks import start_detached, stop
from knode.network.netns import dnat, nft
from knode.network.netns.networks import PodNetworks
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.podside import PodSide
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work
from knode.node.addresses import AddressPool
from tests.lab.waiting import until
from tests.support.knode.network.netns.fixtures import Make

pytestmark = pytest.mark.needs('userns')
CAPABILITIES_V3 = 0x20080522
CAP_NET_BIND_SERVICE = 10
PREFIX = f'127.{70 + os.getpid() % 20}.{os.getpid() // 20 % 250}'
A = f'{PREFIX}.2'
"""A pod's address. The host's network sees it, so no other test may use it."""
B = f'{PREFIX}.3'
SERVICE = Frontend('TCP', '127.96.0.7', 80)


@contextlib.asynccontextmanager
async def agent(networks: PodNetworks, routes_known: asyncio.Event) -> AsyncIterator[Any]:
    work = Work(Env.real(), lambda: 24, networks)
    refused: list[tuple[str, int]] = []
    ports = Ports(work, lambda name, frontend, why: refused.append((name, frontend.port)))
    pool = AddressPool()
    pool.set_cidr(f'{PREFIX}.0/24')
    pods = PodSide(Env.real(), networks, pool.assigned, lambda uid: f'pod {uid}')
    task = start_detached('side', pods.run(ports, work, routes_known.wait))
    try:
        yield SimpleNamespace(ports=ports, refused=refused, pods=pods, work=work)
    finally:
        await stop(task)
        ports.close()
        for relay in [*work.relays]:
            relay.abort()


@pytest.fixture
async def side(networks: PodNetworks) -> AsyncIterator[Any]:
    routes_known = asyncio.Event()
    routes_known.set()
    async with agent(networks, routes_known) as started:
        yield started


async def hear(address: str, port: int) -> str:
    reader, writer = await asyncio.open_connection(address, port)
    heard = await reader.read(100)
    writer.close()
    return heard.decode()


async def test_a_pod_answers_at_its_address_as_soon_as_it_listens(networks: PodNetworks, pod: Make, side) -> None:
    a = await pod(networks, A)
    with pytest.raises(ConnectionRefusedError):
        await hear(A, 8080)
    for port in (8080, 9090):
        await a.do('listen', str(port), '0.0.0.0', port)
    await a.do('listen', 'inner', '127.0.0.1', 7070)
    await until(lambda: len(side.ports) == 2)
    for port in (8080, 9090):
        client, heard = await asyncio.gather(a.do('accept', str(port), 'hello'), hear(A, port))
        assert (client[0], heard) == ('169.254.1.1', 'hello')
    await a.do('close', '9090')
    await until(lambda: len(side.ports) == 1)
    await networks.remove(a.uid)
    with pytest.raises(ConnectionRefusedError):
        await hear(A, 8080)


async def test_a_pod_that_was_reached_answers_on_the_host_at_once(networks: PodNetworks, pod: Make, side) -> None:
    """Probes come before a pod is called ready, and clients after."""
    a = await pod(networks, A)
    await a.do('listen', 'web', '0.0.0.0', 8080)
    with await networks.connect(A, 8080):
        pass
    await asyncio.gather(a.do('accept', 'web', 'probe'))
    _, heard = await asyncio.gather(a.do('accept', 'web', 'client'), hear(A, 8080))
    assert heard == 'client'


@pytest.fixture
def unprivileged() -> Iterator[None]:
    """Drop this thread's privilege to listen at low ports during the block, even as root."""
    libc = ctypes.CDLL(None)
    header = (ctypes.c_uint32 * 2)(CAPABILITIES_V3, 0)
    sets = (ctypes.c_uint32 * 6)()
    assert libc.capget(header, sets) == 0
    effective, *others = sets
    assert libc.capset(header, type(sets)(effective & ~(1 << CAP_NET_BIND_SERVICE), *others)) == 0
    yield
    assert libc.capset(header, sets) == 0


@pytest.mark.needs('low-ports')
@pytest.mark.usefixtures('unprivileged')
async def test_low_ports_that_cannot_be_bound_without_privilege_are_reported(
    networks: PodNetworks, pod: Make, side
) -> None:
    a = await pod(networks, A)
    await a.do('listen', 'web', '0.0.0.0', 80)
    await until(lambda: side.refused)
    assert side.refused == [(f'pod {a.uid}', 80)]


async def test_a_port_that_the_host_has_taken_is_reported(networks: PodNetworks, pod: Make, side) -> None:
    server = await asyncio.start_server(lambda reader, writer: None, A, 8080)
    a = await pod(networks, A)
    await a.do('listen', 'web', '0.0.0.0', 8080)
    await until(lambda: side.refused)
    server.close()
    assert side.refused == [(f'pod {a.uid}', 8080)]


async def test_kernel_rules_change_in_batches_and_one_namespace_has_a_limit(networks, pod, side, monkeypatch) -> None:
    await pod(networks, A)
    monkeypatch.setattr(dnat, 'NAMESPACE_MAX', 300, raising=False)
    commits = []
    commit = nft.commit

    def counted(netlink, *messages):
        commit(netlink, *messages)
        commits.append(b''.join(message.body for message in messages))

    monkeypatch.setattr(nft, 'commit', counted)
    for key, ip, count in (('big/s', '127.96.0.5', 400), ('small/s', '127.96.0.6', 1)):
        target = Target(key, key, (Backend(A, 80),), pods_only=True)
        side.ports.set(key, Plan({Frontend('TCP', ip, 1000 + n): target for n in range(count)}, {}))
    await until(lambda: any(b'127.96.0.5:1299' in body for body in commits))
    assert len(commits) < 20
    assert [any(chain in body for body in commits) for chain in (b'127.96.0.6:1000', b'127.96.0.5:1300')] == [
        True,
        False,
    ]


async def lead_to(side, *backends):
    """Lead the Service to these backends, and wait for the kernel's rules."""
    await side.pods.serving()
    side.ports.set('d/s', Plan({SERVICE: Target('d/s', 'd/s', backends, pods_only=True)}, {}))
    await until(lambda: not side.pods.has_work())


async def test_the_kernel_picks_the_backends_at_random(networks, pod, side) -> None:
    a = await pod(networks, A)
    b = await pod(networks, B)
    await b.do('listen', 'web', '0.0.0.0', 80)
    await lead_to(side, Backend(B, 80), Backend(B, 81))

    async def connects():
        with await networks.inside(a.uid) as client:
            try:
                await asyncio.get_running_loop().sock_connect(client, (SERVICE.ip, SERVICE.port))
            except ConnectionRefusedError:
                return False
        return True

    assert len({*pairwise([await connects() for _ in range(100)])}) == 4
    assert not side.work.failed, 'the agent has had no part in it'


async def test_the_kernels_rules_serve_until_the_next_agent_knows_the_services(networks, pod) -> None:
    a = await pod(networks, A)
    b = await pod(networks, B)
    await b.do('listen', 'web', '0.0.0.0', 80)
    routes_known = asyncio.Event()
    routes_known.set()
    async with agent(networks, routes_known) as first:
        await lead_to(first, Backend(B, 80))
    routes_known.clear()
    async with agent(networks, routes_known) as second:
        await second.pods.serving()
        connecting = a.do('connect', 'it', SERVICE.ip, SERVICE.port)
        assert (await asyncio.gather(connecting, b.do('accept', 'web', 'b')))[0] == 'b'
        routes_known.set()  # the Service has been deleted meanwhile
        await until(lambda: not second.pods.has_work())
        with pytest.raises(ConnectionRefusedError):
            await a.do('connect', 'it', SERVICE.ip, SERVICE.port)


async def test_the_list_of_pods_is_right_after_more_news_than_its_socket_holds(name, networks, pod) -> None:
    gone = await pod(networks, A)
    other = PodNetworks(Env.real(), name, networks.ids)
    await other.prepare()
    with contextlib.closing(other):
        members = other._members
        members._sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1)
        added = [f'{PREFIX}.{n}' for n in range(10, 14)]
        with mock.patch.object(members, '_read_news'):  # as if its agent were busy
            for address in added:
                await pod(networks, address)
            await networks.remove(gone.uid)
        await until(lambda: [*filter(other.has, [A, *added])] == added)
        await pod(networks, B)
        await until(lambda: other.has(B))
