"""A connection through a tracer's relay ends as a direct one does."""

import random
import socket
import threading

import pytest

from knode.network.proxy.sockets import unsent_bytes
from knode.runtime.tracer.sockets import joining
from knode.runtime.tracer.sockets.relay import Relays
from tests.lab.waiting import until_sync
from tests.support.tcp_steps import compare_with_direct, reset


@pytest.fixture
def connect():
    """Gives the client's and the server's socket of a relayed connection. Each relay's thread must end."""
    threads = threading.active_count()
    with socket.create_server(('127.0.0.1', 0)) as listener:
        relays = Relays('127.0.0.1', lambda _: b'')
        yield lambda: (
            socket.create_connection(relays.to(socket.SOCK_STREAM, listener.getsockname())),
            listener.accept()[0],
        )
    until_sync(lambda: threading.active_count() <= threads)


def send_without_a_reader(sock, size):
    """Return what has left the sender's kernel."""
    data = random.Random(1).randbytes(size)
    sock.sendall(data)
    until_sync(lambda: not unsent_bytes(sock))
    return data


async def test_any_order_of_writes_reads_closes_and_resets_ends_as_on_a_direct_connection(connect):
    for seed in range(150):
        await compare_with_direct(seed, *connect())


def test_a_slow_reader_gets_all_that_the_relay_has_received_before_the_reset(connect):
    client, server = connect()
    sent = send_without_a_reader(server, 400_000)
    reset(server)
    with client:
        assert client.recv(len(sent), socket.MSG_WAITALL) == sent
        with pytest.raises(ConnectionResetError):
            client.recv(1)


def test_a_writer_that_does_not_read_the_last_bytes_of_its_peer_is_reset_all_the_same(connect, monkeypatch):
    monkeypatch.setattr(joining, 'DELIVERY_S', 0.01)
    client, server = connect()
    send_without_a_reader(server, 400_000)
    reset(server)
    with client, pytest.raises(ConnectionError):
        client.sendall(bytes(64 << 20))
