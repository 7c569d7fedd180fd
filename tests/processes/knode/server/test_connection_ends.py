"""How the connections to a pod end: those of port-forward as with containerd, those of the API's proxy directly."""

import asyncio
import struct
from socket import SHUT_WR, create_connection, create_server
from types import SimpleNamespace

import pytest

from kcore.network.switching import head
from kctl.verbs.lib.local_connection import LocalConnection
from kctl.verbs.lib.tunnel import Tunnel
from knode.server.streams import portforward
from knode.server.streams.spdy import RST_STREAM, control_frame, data_frame
from tests.lab.waiting import WITHIN_S
from tests.support.knode.streams import node
from tests.support.relay_ends import (
    accept,
    check_backlog_is_delivered,
    check_first_end_ends_both,
    read_head,
    read_to_end,
)
from tests.support.tcp_steps import direct_connection

__all__ = ['node']


@pytest.fixture
async def forwarded(node):
    """Opens a connection to the pod as `kctl port-forward` does, and returns its outer sockets."""
    config = SimpleNamespace(ssl_context=lambda: None)
    tunnel = await Tunnel.open(config, node.url, (), '/portForward/default/p')
    running = asyncio.ensure_future(tunnel.run())
    connections = []

    async def open_connection():
        client, near = direct_connection()
        connections.append(LocalConnection(tunnel, listener.getsockname()[1]))
        await asyncio.get_running_loop().connect_accepted_socket(lambda: connections[-1], near)
        return client, await accept(listener)

    with create_server(('127.0.0.1', 0)) as listener:
        yield open_connection
    async with asyncio.timeout(WITHIN_S):
        for connection in connections:
            await connection.lost.wait()
    tunnel.close()
    await running


@pytest.mark.both_loops
async def test_a_forwarded_connection_ends_with_its_first_direction_after_all_data(forwarded, monkeypatch):
    monkeypatch.setattr(portforward, 'GRACE_S', 0.001)
    for seed in range(60):
        await check_first_end_ends_both(seed, *await forwarded())


@pytest.mark.parametrize('order', [1, -1])
async def test_a_full_forwarded_connection_delivers_its_data_before_a_reset(forwarded, monkeypatch, order):
    monkeypatch.setattr(portforward, 'GRACE_S', 0.001)
    await check_backlog_is_delivered(*(await forwarded())[::order])


@pytest.mark.parametrize('order', [1, -1])
async def test_the_other_direction_goes_on_for_a_moment_and_sees_no_half_close(forwarded, monkeypatch, order):
    monkeypatch.setattr(portforward, 'GRACE_S', WITHIN_S)
    loop = asyncio.get_running_loop()
    first, second = (await forwarded())[::order]
    with first, second:
        for sock in (first, second):
            sock.setblocking(False)
        first.send(b'?')
        first.shutdown(SHUT_WR)
        assert await loop.sock_recv(second, 9) == b'?'
        for _ in range(3):
            second.send(b'!')
            assert await loop.sock_recv(first, 9) == b'!'
        with pytest.raises(BlockingIOError):
            second.recv(9)
        second.shutdown(SHUT_WR)
        assert [await read_to_end(sock) for sock in (first, second)] == [(b'', 'close')] * 2


async def test_a_reset_stream_delivers_its_data_and_ends_its_error_stream(node):
    client = await node.dial('/portForward/default/p', 'portforward.k8s.io')
    with create_server(('127.0.0.1', 0)) as listener:
        request = {'port': str(listener.getsockname()[1]), 'requestid': '0'}
        error, data = [await client.open(streamtype=kind, **request) for kind in ('error', 'data')]
        await client.duplex.send(data_frame(data, b'last') + control_frame(RST_STREAM, 0, struct.pack('>II', data, 5)))
        with await accept(listener) as server:
            assert await read_to_end(server) == (b'last', 'close')
    assert await client.all_ended(error) == [b'']


async def test_the_api_servers_connection_to_a_pod_passes_on_its_data_and_a_reset(node):
    with create_server(('127.0.0.1', 0)) as listener:
        target = f'/connect/default/p/http/{listener.getsockname()[1]}'
        for seed in range(30):
            client = create_connection(('127.0.0.1', node.port))
            client.sendall(head(f'POST {target} HTTP/1.1', [('Host', 'n'), ('Upgrade', 'tcp')]))
            server = await accept(listener)
            await read_head(client)
            await check_first_end_ends_both(seed, client, server, passes_resets=True)
