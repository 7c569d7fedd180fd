"""The event loop of real processes closes the descriptor of a transport exactly once."""

import asyncio
import contextlib
import os
import select
import socket
import struct

import pytest

from kcore.env.loop import Loop
from kcore.network.trust import foreign_client
from kcore.tasks import stop
from tests.lab.waiting import until

PATIENCE_S = 30


@pytest.fixture
def runner():
    with asyncio.Runner(loop_factory=Loop) as made:
        yield made


@pytest.fixture
def ends():
    """The client's and the server's socket of one TCP connection."""
    with (
        socket.create_server(('127.0.0.1', 0)) as listener,
        socket.create_connection(listener.getsockname()) as client,
        listener.accept()[0] as server,
    ):
        server.settimeout(PATIENCE_S)
        yield client, server


def test_a_reset_before_the_tls_hello_leaves_the_next_owner_of_the_descriptor_alone(runner, ends):
    client, server = ends
    number = client.fileno()
    server.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack('ii', 1, 0))
    server.close()
    assert select.select([client], [], [], PATIENCE_S)[0]

    with pytest.raises(ConnectionError):
        runner.run(asyncio.open_connection(sock=client, ssl=foreign_client(insecure=True), server_hostname='peer'))

    with pytest.raises(OSError, match='Bad file descriptor'):
        os.fstat(number)
    assert client.detach() == -1, 'the socket would close the number again'


def test_a_connection_outlives_its_socket_object_and_ends_with_its_transport(runner, ends):
    client, server = ends

    async def greet():
        _, writer = await asyncio.open_connection(sock=client)
        client.close()
        writer.write(b'hello')
        writer.close()
        await writer.wait_closed()

    runner.run(greet())
    with server.makefile('rb') as received:
        assert received.read() == b'hello'


def test_a_unix_connection_that_ends_as_it_is_made_takes_the_descriptor_along(runner):
    class Refusing(asyncio.Protocol):
        def connection_made(self, transport):
            transport.close()

    client, server = socket.socketpair()
    with client, server:
        runner.run(runner.get_loop().create_unix_connection(Refusing, sock=client))
        assert client.detach() == -1, 'the socket would close the number again'
        server.settimeout(PATIENCE_S)
        assert server.recv(1) == b''


@pytest.mark.parametrize('turns', [1, 2, 3])
async def test_a_datagram_endpoint_is_closed_if_its_opening_is_cancelled(turns):
    async def serve(sock):
        transport, _ = await asyncio.get_running_loop().create_datagram_endpoint(asyncio.DatagramProtocol, sock=sock)
        with contextlib.closing(transport):
            await asyncio.Event().wait()

    sock = socket.socket(type=socket.SOCK_DGRAM)
    serving = asyncio.create_task(serve(sock))
    for _ in range(turns):
        await asyncio.sleep(0)
    await stop(serving)

    await until(lambda: sock.fileno() == -1)


@pytest.mark.parametrize('is_shutdown', [False, True])
def test_an_unwanted_datagram_endpoint_that_never_opens_reports_nothing(runner, is_shutdown):
    async def give_up(sock):
        caller = asyncio.create_task(loop.create_datagram_endpoint(asyncio.DatagramProtocol, sock=sock))
        await asyncio.sleep(0)
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        for task in tasks if is_shutdown else [caller]:
            task.cancel()
        await asyncio.wait(tasks)
        await asyncio.sleep(0)  # for the opening's last callback

    reports = []
    loop = runner.get_loop()
    loop.set_exception_handler(lambda _, context: reports.append(context))
    with socket.socket(type=socket.SOCK_STREAM) as unfit:
        runner.run(give_up(unfit))

    assert reports == []
