"""The server's own TLS transport and request loop, on both event loops and beside aiohttp's."""

from __future__ import annotations

import asyncio
import contextlib
import random
import re
import ssl
import threading

import pytest
import uvloop

from kapi.history.notes import OWN_WRITE, REQUEST
from kcore import tasks
from kcore.env.net import RealNetwork
from kcore.network.upgrade import Duplex

MAPS = '/api/v1/namespaces/default/configmaps'


@contextlib.asynccontextmanager
async def accepting(authority, handshake_s=30.0):
    """Yields the server's context, the client's, and `connect(tls)`, which returns (server's side, reader, writer)."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('door', 'localhost'))
    (acceptor,) = await RealNetwork().bind('127.0.0.1', 0)

    async def connect(client):
        duplex = Duplex()
        dialling = asyncio.ensure_future(asyncio.open_connection(*acceptor.address, ssl=client))
        try:
            await (await acceptor.accept()).serve(lambda: duplex, tls, handshake_s)
        finally:
            reader, writer = await dialling
            stack.callback(lambda kept: kept.transport.abort(), writer)  # a writer warns if it is dropped open
        stack.callback(duplex.abort)
        return duplex, reader, writer

    async with asyncio.timeout(30):
        with contextlib.closing(acceptor), contextlib.ExitStack() as stack:
            yield tls, ssl.create_default_context(cafile=authority.directory / 'ca.crt'), connect
    await asyncio.sleep(0)  # transports close in the next iteration


@pytest.mark.parametrize('new_loop', [asyncio.new_event_loop, uvloop.new_event_loop], ids=['asyncio', 'uvloop'])
@pytest.mark.parametrize('version', [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
def test_megabytes_pass_both_ways_and_closing_delivers_the_rest(authority, new_loop, version):
    data = random.Random(0).randbytes(8 << 20)

    async def main():
        async with accepting(authority) as (_, client, connect):
            client.maximum_version = version
            duplex, reader, writer = await connect(client)
            writer.write(data)
            received = bytearray()
            while len(received) < len(data):
                received += await duplex.receive()
            sending = tasks.start_detached('send', duplex.send(received))
            await asyncio.sleep(0)
            duplex.close()
            writer.write(b'never read')
            assert await reader.read() == data
            await asyncio.gather(sending, duplex.lost.wait())

    with asyncio.Runner(loop_factory=new_loop) as runner:
        runner.run(main())


async def test_a_connection_is_served_while_a_handshake_computes(authority):
    loop, computing, served = asyncio.get_running_loop(), asyncio.Event(), threading.Event()

    def compute(*_):
        loop.call_soon_threadsafe(computing.set)
        return None if served.wait(30) else ssl.ALERT_DESCRIPTION_INTERNAL_ERROR

    async with accepting(authority) as (tls, client, connect):
        duplex, _, writer = await connect(client)
        tls.sni_callback = compute
        second = asyncio.ensure_future(connect(client))
        await computing.wait()
        writer.write(b'ping')
        assert await duplex.receive() == b'ping'
        served.set()
        await second


async def test_a_handshake_that_never_starts_times_out(authority):
    async with accepting(authority, handshake_s=0.01) as (_, _, connect):
        with pytest.raises(TimeoutError):
            await connect(None)


async def test_a_forged_tls_record_ends_the_connection(authority):
    async with accepting(authority) as (_, client, connect):
        duplex, _, writer = await connect(client)
        with writer.get_extra_info('socket').dup() as raw:
            raw.send(b'\x17\x03\x03\x00\x20' + bytes(32))
        assert await duplex.receive() == b''


async def test_pipelined_requests_get_the_bytes_that_aiohttp_would_write(world, authority, monkeypatch):
    tls = ssl.create_default_context(cafile=authority.directory / 'ca.crt')
    tls.load_cert_chain(*authority.issue('pipelining', 'admin', 'system:masters'))
    asked = [
        f'{method} {path} HTTP/1.{minor}\r\nHost: x\r\nConnection: keep-alive\r\nAudit-Id: é\r\n{more}'
        for method in ('GET', 'HEAD')
        for path in ('/api/v1/namespaces/default', f'{MAPS}/none', '/livez', f'{MAPS}?limit=x')
        for minor in (0, 1)
        for more in ('\r\n', 'Accept: application/yaml\r\n\r\n', 'Content-Length: 2\r\n\r\n{}')
    ] + [f'GET {MAPS} HTTP/1.1\r\nHost: x\r\nAudit-Id: last\r\nConnection: close\r\n\r\n']

    async def answers():
        reader, writer = await asyncio.open_connection('127.0.0.1', int(world.base.rpartition(':')[2]), ssl=tls)
        writer.write(''.join(asked).encode())
        with contextlib.closing(writer):
            return re.sub(rb'Date: .*', b'Date', await reader.read())

    ours = await answers()
    monkeypatch.setattr('kapi.server.respond._usual', lambda *_: None)
    assert ours == await answers()
    assert ours.count(b'Audit-Id') == len(asked)


async def test_a_request_does_not_inherit_the_attribution_of_the_one_before(world, api):
    seen = []
    world.server.on_request = lambda _: seen.append(REQUEST.get())
    await api.post(MAPS, {'metadata': {'name': 'a'}})
    await api.get(MAPS)
    assert seen == [OWN_WRITE, OWN_WRITE]
