"""How the proxy passes on the end of a stream, of a WebSocket and of an upload."""

import contextlib
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from http.client import IncompleteRead

import pytest

from kcore.contracts.ingress import STREAMROUTES
from kingress.routing import certificates
from tests.lab.waiting import until_sync
from tests.support import loops
from tests.support.kingress.gateways import address_of, backends, gateway, route
from tests.support.kingress.lab import Lab, connect, reply
from tests.support.relay_ends import check_backlog_is_delivered, check_first_end_ends_both, read_head
from tests.support.tcp_steps import compare_with_direct, reset

UPGRADE = b'Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n'
REFUSAL = b'HTTP/1.1 413 Too Large\r\nContent-Length: 7\r\n\r\ntoo big'
UPLOAD = bytes(30_000_000)


@pytest.fixture
def tcp_route(lab: Lab, raw):
    """Opens a connection through a TCPRoute, and returns its outer sockets."""
    gateway(lab, {'name': 'tcp', 'port': 80, 'protocol': 'TCP'})
    route(lab, backends('raw'), kind=STREAMROUTES[0])
    address = address_of(lab)

    async def open_connection():
        client = connect(address)
        server = raw()
        server.sendall(b'!')
        assert client.recv(1) == b'!'
        return client, server

    yield open_connection
    until_sync(lambda: not lab.controller.server.connections)


@pytest.fixture
def web_socket(lab: Lab, raw):
    """Opens an upgraded connection through an Ingress, and returns its outer sockets."""
    lab.ingress('/ raw')

    async def open_connection():
        client = connect()
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\n' + UPGRADE)
        server = raw()
        await read_head(server)
        server.sendall(b'HTTP/1.1 101 Switching Protocols\r\n' + UPGRADE)
        await read_head(client)
        return client, server

    yield open_connection
    until_sync(lambda: not lab.controller.server.connections)


def test_a_tcp_route_cannot_be_told_from_a_direct_connection(lab: Lab, tcp_route):
    async def compare():
        for seed in range(60):
            await compare_with_direct(seed, *await tcp_route())

    loops.run(compare())


def test_a_web_socket_ends_with_its_first_direction_after_all_data(web_socket):
    async def check():
        for seed in range(60):
            await check_first_end_ends_both(seed, *await web_socket())

    loops.run(check())


@pytest.mark.parametrize('kind', ['tcp_route', 'web_socket'])
@pytest.mark.parametrize('order', [1, -1])
def test_a_full_connection_delivers_all_that_the_proxy_has_taken_before_a_reset(request, lab: Lab, kind, order):
    open_connection = request.getfixturevalue(kind)

    async def check():
        await check_backlog_is_delivered(*(await open_connection())[::order])

    loops.run(check())


@pytest.fixture(params=['HTTP', 'HTTPS'])
def backend(request, lab: Lab, raw):
    """Accepts the next connection of an Ingress, and reads the start of its request."""
    lab.ingress('/ raw', nginx={'backend-protocol': request.param})
    tls = certificates.load(certificates.self_signed('raw', ['raw']))

    def accept():
        sock = tls.wrap_socket(raw(), server_side=True) if request.param == 'HTTPS' else raw()
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.recv(1 << 16)
        return sock

    return accept


def test_a_backends_early_answer_to_an_upload_reaches_the_client(backend):
    def refuse():
        with backend() as sock:
            for _ in range(20):
                sock.recv(1 << 16)
            sock.sendall(REFUSAL)

    with ThreadPoolExecutor(1) as thread:
        for _ in range(15):
            refusing = thread.submit(refuse)
            with connect() as client:
                client.sendall(b'POST / HTTP/1.1\r\nHost: x\r\nContent-Length: %d\r\n\r\n' % len(UPLOAD))
                with contextlib.suppress(ConnectionError):
                    client.sendall(UPLOAD)
                answer = reply(client)
            refusing.result()
            assert (answer.status, answer.body) == (413, b'too big')


@pytest.mark.parametrize('has_close_notify', [False, True])
def test_an_orderly_end_completes_a_response_without_a_length(backend, has_close_notify):
    with connect() as client:
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\n\r\n')
        with backend() as sock:
            sock.sendall(b'HTTP/1.1 200 OK\r\n\r\nwhole')
            if has_close_notify and isinstance(sock, ssl.SSLSocket):
                with contextlib.suppress(OSError):  # the proxy need not answer
                    sock.unwrap()
        assert reply(client).body == b'whole'


def test_a_reset_does_not_complete_a_response_without_a_length(lab: Lab, backend):
    async def break_off(sock):
        """Runs on the proxy's loop, which thus finds the data and the reset together."""
        sock.sendall(b'HTTP/1.1 200 OK\r\n\r\nhalf')
        reset(sock)

    with connect() as client:
        client.sendall(b'GET / HTTP/1.1\r\nHost: x\r\n\r\n')
        lab.call(break_off(backend()))
        with pytest.raises(IncompleteRead) as broken:
            reply(client)
    assert broken.value.partial == b'half'
