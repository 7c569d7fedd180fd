"""Trial binds, which tell who has a port."""

import errno
import socket

import pytest

from kcore.ports import bind_error, is_taken, spare_address

pytestmark = pytest.mark.needs('linux')
HOST = '127.0.0.1'


@pytest.mark.parametrize('kind', [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=['tcp', 'udp'])
@pytest.mark.parametrize(
    ('option', 'shared', 'error'),
    [
        (socket.SO_KEEPALIVE, False, errno.EADDRINUSE),
        (socket.SO_KEEPALIVE, True, errno.EADDRINUSE),
        (socket.SO_REUSEADDR, False, errno.EADDRINUSE),
        (socket.SO_REUSEADDR, True, errno.EADDRINUSE),
        (socket.SO_REUSEPORT, False, errno.EADDRINUSE),
        (socket.SO_REUSEPORT, True, 0),
    ],
    ids=['alone', 'alone-shared', 'reuseaddr', 'reuseaddr-shared', 'reuseport', 'reuseport-shared'],
)
def test_the_port_of_a_server_is_taken_unless_both_share_it(kind, option, shared, error):
    with socket.socket(socket.AF_INET, kind) as server:
        server.setsockopt(socket.SOL_SOCKET, option, 1)
        server.bind((HOST, 0))
        if kind == socket.SOCK_STREAM:
            server.listen()
        assert bind_error(kind, *server.getsockname(), shared=shared) == error


def test_a_connection_that_outlives_its_server_does_not_hold_the_port():
    with (
        socket.create_server((HOST, 0)) as server,
        socket.create_connection(server.getsockname()),
        server.accept()[0] as accepted,
    ):
        server.close()
        assert bind_error(socket.SOCK_STREAM, *accepted.getsockname()) == 0


@pytest.mark.parametrize(
    ('protocol', 'is_of_cluster', 'taken'),
    [('TCP', False, {'TCP'}), ('UDP', False, {'UDP'}), ('TCP', True, set()), ('UDP', True, set())],
)
def test_only_a_program_outside_the_cluster_takes_a_port(protocol, is_of_cluster, taken):
    address = spare_address()  # stands for a server on all addresses, which the trial of UDP looks for
    with socket.socket(type=socket.SOCK_STREAM if protocol == 'TCP' else socket.SOCK_DGRAM) as server:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, is_of_cluster)
        server.bind((address, 0))
        if protocol == 'TCP':
            server.listen()
        port = server.getsockname()[1]
        assert {each for each in (protocol, 'SCTP') if is_taken(address, port, each)} == taken
