"""What a client gets from a proxy that has no room for its connection."""

import asyncio
import socket
from contextlib import closing
from random import Random

import pytest

from kingress.proxy.pool import BackendPool
from kingress.proxy.server import ProxyServer, _refuse
from kingress.routing.table import PortSite
from tests.support.ports import free_port


@pytest.mark.parametrize(
    ('site', 'answer'),
    [
        pytest.param(PortSite(), b'HTTP/1.1 503', id='http'),
        pytest.param(PortSite(certificates={}), b'', id='https'),
        pytest.param(PortSite(stream=object()), b'', id='tcp'),
        pytest.param(PortSite(streams={b'db.test': object()}), b'', id='tls'),
    ],
)
def test_only_a_client_of_plain_http_is_told_why_it_is_closed(site, answer):
    client, accepted = socket.socketpair()
    with client:
        _refuse(accepted, site, 10)
        assert client.recv(12) == answer


@pytest.mark.needs('linux')
@pytest.mark.parametrize(('connections_max', 'has_descriptors'), [(0, True), (10, False)])
async def test_a_client_is_refused_at_the_limit_of_connections_or_of_open_files(
    monkeypatch, connections_max, has_descriptors
):
    monkeypatch.setattr('kingress.proxy.server.may_accept', lambda sock: has_descriptors)
    address = ('127.0.0.1', free_port())
    with closing(BackendPool(lambda service, port: [], None)) as pool:
        server = ProxyServer(pool, Random(0), connections_max)
        assert server.serve({address: PortSite()}) == {}
        try:
            reader, writer = await asyncio.open_connection(*address)
            with closing(writer):
                assert f'at its limit of {connections_max} connections'.encode() in await reader.read()
        finally:
            await server.close(0)
