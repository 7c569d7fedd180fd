"""A program cannot tell a connection through the proxy, or over the link to another machine, from a direct one."""

import asyncio
import contextlib
import random
import socket

import pytest

from kcore.env.readiness import wait_readable
from knode.network.proxy import relay, sockets
from tests.lab.waiting import until
from tests.support.knode.network.mesh.addresses import NEAR
from tests.support.knode.network.mesh.pair import PORT
from tests.support.tcp_steps import Side, compare_with_direct, reset

pytestmark = pytest.mark.both_loops
SEEDS = range(150)


@pytest.fixture(params=['one machine', 'carrier'])
def path(request, pair):
    """The proxies, with a Service that leads to a pod of the first machine or the second."""
    if request.param == 'one machine':
        pair.pod = pair.keep(socket.create_server((str(NEAR[9]), PORT)))
        pair.lead_to(str(NEAR[9]))
    return pair


async def all_are_freed(path):
    def counts():
        links = [*path.listener.links, *path.carrier.links()]
        works = path.near, path.far
        return [
            *(work.connections for work in works),
            *(len(w.relays) for w in works),
            *(len(n.streams) for n in links),
        ]

    await until(counts, lambda seen: not any(seen), every_s=0.001)


async def read_to_the_reset(path, sock):
    found = bytearray()
    with pytest.raises(ConnectionResetError):  # noqa: PT012
        while data := await path.loop.sock_recv(sock, 1 << 16):
            found += data
    return found


async def send_while_there_is_room(sock, data):
    """Send until the relay and its reader take no more, and return what has left the sender's kernel."""
    sent = stalls = 0
    while stalls < 50:
        with contextlib.suppress(BlockingIOError):
            taken = sock.send(memoryview(data)[sent:])
            sent += taken
            stalls = 0 if taken else stalls
        stalls += 1
        await asyncio.sleep(0)
    return data[: sent - sockets.unsent_bytes(sock)]


async def test_any_order_of_writes_reads_closes_and_resets_ends_as_on_a_direct_connection(path):
    for seed in SEEDS:
        await compare_with_direct(seed, *await path.connect())
        await all_are_freed(path)


@pytest.mark.parametrize('greeting', [b'', b'x' * 100])
async def test_a_server_that_resets_before_the_relay_has_begun_is_heard(path, monkeypatch, greeting):
    is_connected = sockets.is_connected

    def after_the_reset(sock):
        server = path.pod.accept()[0]
        server.send(greeting)
        reset(server)
        return is_connected(sock)

    monkeypatch.setattr('knode.network.proxy.dial.is_connected', after_the_reset)
    assert await read_to_the_reset(path, path.dial()) == greeting
    assert not path.near.refused
    await all_are_freed(path)


async def test_an_early_answer_to_an_upload_is_read_after_the_write_has_failed(path):
    for _ in range(5):
        client, server = await path.connect()
        upload = asyncio.ensure_future(path.loop.sock_sendall(client, bytes(30 << 20)))
        await path.loop.sock_recv(server, 100_000)
        await wait_readable(server)
        server.send(b'413')
        server.close()
        with pytest.raises(ConnectionError):
            await upload
        assert client.recv(100) == b'413'
        await all_are_freed(path)


async def test_a_slow_reader_gets_all_that_the_relay_has_received_before_the_reset(path):
    client, server = await path.connect()
    sent = await send_while_there_is_room(server, random.Random(1).randbytes(1 << 20) * 32)
    reset(server)
    received = await read_to_the_reset(path, client)
    assert len(received) == len(sent)
    assert received == sent
    await all_are_freed(path)


@pytest.mark.parametrize('is_full', [False, True], ids=['in the kernel', 'in all buffers'])
async def test_a_writer_that_does_not_read_the_last_bytes_of_its_peer_is_reset_all_the_same(path, monkeypatch, is_full):
    monkeypatch.setattr(relay, 'WRITING_S', 0.01)
    client, server = await path.connect()
    await send_while_there_is_room(server, bytes(32 << 20 if is_full else 400_000))
    reset(server)
    with pytest.raises(ConnectionError):  # noqa: PT012
        while True:
            await path.loop.sock_sendall(client, b'a')
            await asyncio.sleep(0)
    await all_are_freed(path)


async def test_a_connection_is_freed_when_its_client_is_forgotten_and_its_server_never_closes(path, monkeypatch):
    monkeypatch.setattr(sockets, 'PROBE_AFTER_S', 1)
    client, server = await path.connect()
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_LINGER2, -1)  # its kernel forgets it at once, not after a minute
    client.close()
    await until(Side(server).look, lambda seen: seen == (0, 'reset'))
    await all_are_freed(path)
