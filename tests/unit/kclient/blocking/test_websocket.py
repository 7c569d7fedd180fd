"""A WebSocket whose server reads slowly or leaves, and its wait for other descriptors."""

import base64
import hashlib
import socket
from contextlib import closing
from types import SimpleNamespace

import pytest

from kclient.blocking.websocket import WebSocket


@pytest.fixture
def ends():
    """A WebSocket, and the socket of its server."""

    def upgrade(path, params, protocol, headers):
        digest = hashlib.sha1(f'{headers["Sec-WebSocket-Key"]}258EAFA5-E914-47DA-95CA-C5AB0DC85B11'.encode()).digest()
        return near, {'sec-websocket-accept': base64.b64encode(digest).decode()}

    near, far = socket.socketpair()
    near.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    with far, closing(WebSocket(SimpleNamespace(upgrade=upgrade), '/', {}, ['v5'])) as client:
        yield client, far


def test_a_message_that_does_not_fit_leaves_as_the_server_reads_and_holds_back_the_next(ends):
    client, server = ends
    assert [*client.arrived()] == []
    client.send(bytes(60_000))
    assert not client.can_send
    received = b''
    while not client.can_send:
        received += server.recv(100_000)
        client.wait()
    received += server.recv(100_000)
    assert len(received) == 60_000 + len(b'..' + b'ln' + b'mask')


def test_the_last_message_of_a_server_that_has_left_arrives_and_nothing_more_can_be_sent(ends):
    client, server = ends
    server.sendall(b'\x82\3bye')
    server.close()
    client.send(b'late')
    assert not client.can_send
    assert [*client.arrived()] == [b'bye']
    assert not client.is_open


def test_a_wait_says_whether_another_descriptor_is_readable(ends):
    client, server = ends
    other, writer = socket.socketpair()
    with other, writer:
        server.sendall(b'\x82\0')
        assert not client.wait(other.fileno())
        writer.sendall(b'key')
        assert client.wait(other.fileno())


def test_nothing_arrives_or_is_sent_after_the_servers_closing_frame(ends):
    client, server = ends
    server.sendall(b'\x82\1a' + b'\x88\0' + b'\x82\1b')
    assert [*client.arrived()] == [b'a']
    assert not client.is_open
    client.send(b'late')
    client.close()
    assert server.recv(100) == b''


def test_a_ping_of_the_server_is_answered(ends):
    client, server = ends
    server.sendall(b'\x89\0')
    assert [*client.arrived()] == []
    assert server.recv(100)[:2] == b'\x8a\x80'


def test_endless_output_is_read_in_turns_without_a_wait_between_them(ends, monkeypatch):
    client, server = ends
    monkeypatch.setattr('kclient.blocking.wire.TURN_BYTES', 3)
    server.sendall(b'\x82\1a' + b'\x82\1b')
    for message in (b'a', b'b'):
        assert [*client.arrived()] == [message]
        assert not client.wait()


def test_a_connection_that_the_server_resets_ends_as_a_closed_one(ends):
    client, server = ends
    client.send(b'unread')
    server.close()
    assert [*client.arrived()] == []
    assert not client.is_open
