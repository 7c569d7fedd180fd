"""The server's own TLS transport, on both event loops."""

import asyncio
import contextlib
import random
import ssl
import threading

import pytest

from kcore import tasks
from kcore.env.net import RealNetwork
from kcore.network.switching import DuplexStream

pytestmark = pytest.mark.both_loops


@contextlib.asynccontextmanager
async def accepting(authority, handshake_s=30.0):
    """Yields the server's context, the client's, and `connect(tls)`, which returns (server's side, reader, writer)."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*authority.issue('server', 'localhost'))
    (acceptor,) = await RealNetwork().bind('127.0.0.1', 0)

    async def connect(client):
        duplex = DuplexStream()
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


@pytest.mark.parametrize('version', [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_megabytes_pass_both_ways_and_closing_delivers_the_rest(authority, version):
    data = random.Random(0).randbytes(8 << 20)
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


async def test_a_connection_is_served_while_a_handshake_computes(authority):
    loop = asyncio.get_running_loop()
    computing = asyncio.Event()
    served = threading.Event()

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
