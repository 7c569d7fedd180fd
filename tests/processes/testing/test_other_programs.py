"""A test never reaches another program of the machine at an address of its cluster."""

import asyncio
import os
import signal
import socket
import subprocess
import sys

import pytest
import uvloop

from kubeling.testing import Cluster, UsageError

POD = '127.64.0.9'
DETACH = 'import os, signal\nif pid := os.fork(): print(pid)\nelse: os.close(1); signal.pause()'


@pytest.fixture(params=[socket.SOCK_STREAM])
def port(request):
    """The port of a server on all addresses that is no descendant of this process."""
    with socket.socket(type=request.param) as server:
        server.bind(('', 0))
        if request.param == socket.SOCK_STREAM:
            server.listen()
        pid = int(subprocess.check_output([sys.executable, '-ISc', DETACH], pass_fds=[server.fileno()]))
        number = server.getsockname()[1]
    yield number
    os.kill(pid, signal.SIGKILL)


def by_socket(port):
    socket.create_connection((POD, port)).close()


def by_uvloop(port):
    async def connect():
        (await asyncio.open_connection(POD, port))[1].close()

    uvloop.run(connect())


def by_datagram(port):
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.sendto(b'.', (POD, port))


@pytest.mark.parametrize(
    ('dial', 'port'),
    [(by_socket, socket.SOCK_STREAM), (by_uvloop, socket.SOCK_STREAM), (by_datagram, socket.SOCK_DGRAM)],
    indirect=['port'],
)
def test_the_connection_is_refused_and_fails_the_test_although_it_is_caught(dial, port, monkeypatch):
    monkeypatch.setattr('kubeling.testing.other_programs._blocks', [])  # without the shared clusters of other tests
    with (
        pytest.raises(UsageError, match=f'another program.*\n  a connection to {POD}:{port}'),
        Cluster(time='real'),
        pytest.raises(ConnectionRefusedError),
    ):
        dial(port)
    dial(port)


def test_localhost_and_the_tests_own_servers_stay_reachable(port):
    with Cluster(time='real'), socket.create_server(('', 0)) as own:
        socket.create_connection(('127.0.0.1', port)).close()
        with socket.create_connection((POD, own.getsockname()[1])), own.accept()[0] as accepted:
            assert accepted.getsockname()[0] == POD
