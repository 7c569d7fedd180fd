"""The ends of relayed connections on real sockets: each kind of relay delivers its data, and frees both sides."""

import asyncio
import contextlib
import socket
import ssl
from functools import partial

import pytest

from kcore.env import Env
from kcore.network import endings
from kcore.network.relay import TransparentEnd, relay_until_closed
from kcore.network.switching import DuplexStream, join
from kcore.tasks import stop
from kingress.routing import certificates
from kubeling.cluster.machines.balancer import Balancer
from tests.lab.waiting import WITHIN_S, until
from tests.support.relay_ends import accept, check_backlog_is_delivered, check_first_end_ends_both, flood, read_to_end
from tests.support.tcp_steps import compare_with_direct, direct_connection, reset

pytestmark = pytest.mark.both_loops
SEEDS = range(60)


@contextlib.asynccontextmanager
async def between(protocol, relay):
    """The outer sockets of a connection through `relay`, which must have ended after the block."""
    client, near = direct_connection()
    far, server = direct_connection()
    loop = asyncio.get_running_loop()
    sides = [(await loop.connect_accepted_socket(protocol, sock))[1] for sock in (near, far)]
    relaying = asyncio.ensure_future(relay(*sides))
    with client, server:
        yield client, server
    async with asyncio.timeout(WITHIN_S):
        await relaying
        for side in sides:
            await side.lost.wait()


@contextlib.asynccontextmanager
async def balanced():
    balancer = Balancer(Env.real())
    with socket.create_server(('127.0.0.1', 0)) as listener:
        balancer.update([listener.getsockname()])
        running = asyncio.ensure_future(balancer.run())
        client, near = direct_connection()
        await asyncio.get_running_loop().connect_accepted_socket(balancer.connection, near)
        with client, await accept(listener) as server:
            await until(lambda: balancer.open, every_s=0)
            yield client, server
        await until(lambda: not balancer.open and near.fileno() < 0, every_s=0)
        await stop(running)


RELAYS = {
    'transparent': partial(between, TransparentEnd, relay_until_closed),
    'upgraded': partial(between, DuplexStream, join),
    'to a pod': partial(between, DuplexStream, partial(join, passes_resets=True)),
    'balancer': balanced,
}


async def test_a_transparent_relay_cannot_be_told_from_a_direct_connection():
    for seed in SEEDS:
        async with RELAYS['transparent']() as (client, server):
            await compare_with_direct(seed, client, server)


@pytest.mark.parametrize('kind', ['upgraded', 'to a pod', 'balancer'])
async def test_the_first_end_follows_the_data_and_ends_both_directions(kind):
    for seed in SEEDS:
        async with RELAYS[kind]() as (client, server):
            await check_first_end_ends_both(seed, client, server, passes_resets=kind == 'to a pod')


@pytest.mark.parametrize('kind', RELAYS)
@pytest.mark.parametrize('order', [1, -1])
async def test_a_full_relay_delivers_all_that_it_has_taken_before_a_reset(kind, order):
    async with RELAYS[kind]() as sockets:
        await check_backlog_is_delivered(*sockets[::order])


@pytest.mark.parametrize('kind', ['transparent', 'to a pod'])
async def test_a_receiver_that_never_reads_gets_the_reset_in_the_end(kind, monkeypatch):
    monkeypatch.setattr(endings, 'STALL_S', 0.01)
    async with RELAYS[kind]() as (client, server):
        await flood(server, bytes(1 << 16))
        await flood(client, bytes(1 << 16))
        reset(server)
        await until(lambda: client.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR), every_s=0)


async def test_a_refusal_that_arrives_before_the_other_side_is_delivered():
    client, near = direct_connection()
    far, server = direct_connection()
    server.sendall(b'busy')
    reset(server)
    loop = asyncio.get_running_loop()
    down, up = [(await loop.connect_accepted_socket(TransparentEnd, sock))[1] for sock in (near, far)]
    with client:
        await relay_until_closed(down, up)
        assert await read_to_end(client) == (b'busy', 'reset')


@pytest.mark.parametrize(
    ('end', 'is_cut'), [(reset, True), (ssl.SSLSocket.close, False)], ids=['reset', 'close without close_notify']
)
@pytest.mark.parametrize('event', ['read', 'write', 'paused read'])
async def test_the_last_data_and_the_kind_of_end_are_seen_through_tls(end, is_cut, event):
    near, far = direct_connection()
    serving = certificates.load(certificates.self_signed('test', ['test']))
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.check_hostname = False
    trusting.verify_mode = ssl.CERT_NONE
    client = DuplexStream()
    handshake = asyncio.to_thread(serving.wrap_socket, far, server_side=True)
    transport, server = await asyncio.gather(endings.connect_socket(near, client, trusting, 'test'), handshake)
    server.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    server.sendall(b'answer')
    end(server)
    if event == 'write':
        transport.write(b'upload')
        transport.write(b'upload')
    elif event == 'paused read':
        transport.pause_reading()
        for _ in range(5):
            await asyncio.sleep(0)
    async with asyncio.timeout(WITHIN_S):
        client.unreceive(client.receive_nowait())
        await client.lost.wait()
    assert (await client.receive(), client.ending.is_cut) == (b'answer', is_cut)
