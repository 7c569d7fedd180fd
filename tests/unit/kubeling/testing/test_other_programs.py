"""Which connections count as leading to another program. The machine's tables are made up, and nothing is sent."""

import os
import socket
import sys
from types import SimpleNamespace
from typing import NamedTuple

import psutil
import pytest

from knode.runtime.door.shims import CONTAINER_VARIABLE
from kubeling.testing import UsageError, other_programs

pytestmark = pytest.mark.needs('linux')

POD = '127.64.0.9'
ANY = '0.0.0.0'
STRANGER, ITSELF, DESCENDANT, OF_POD, ENDED = range(2**30, 2**30 + 5)


class Address(NamedTuple):
    ip: str
    port: int


class Process:
    def __init__(self, pid):
        if pid == ENDED:
            raise psutil.NoSuchProcess(pid)
        self.pid = os.getpid() if pid == ITSELF else pid

    def parents(self):
        return [Process(os.getpid())] if self.pid == DESCENDANT else []

    def environ(self):
        return {CONTAINER_VARIABLE: 'main'} if self.pid == OF_POD else {}


@pytest.fixture(params=[socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=['tcp', 'udp'])
def is_refused(request, monkeypatch):
    """Tells whether a connection to a host is refused, if these addresses and processes have its port."""
    monkeypatch.setattr(other_programs, '_refusals', {})

    def attempt(host, servers):
        with socket.socket(type=request.param) as taken, socket.socket(type=request.param) as client:
            taken.bind((ANY, 0))
            port = taken.getsockname()[1]
            rows = [SimpleNamespace(laddr=Address(ip, port), raddr=(), pid=pid) for ip, pid in servers.items()]
            protocol = 'tcp' if request.param == socket.SOCK_STREAM else 'udp'
            with monkeypatch.context() as patch, other_programs.refused():
                patch.setattr(psutil, 'net_connections', lambda kind: rows if kind == protocol else [])
                patch.setattr(psutil, 'Process', Process)
                try:
                    sys.audit('socket.connect', client, (host, port))
                except ConnectionRefusedError:
                    with pytest.raises(UsageError, match=f'a connection to {host.removeprefix("::ffff:")}:{port}'):
                        other_programs.raise_refusals(None)
                    return True
        other_programs.raise_refusals(None)
        return False

    return attempt


@pytest.mark.parametrize(
    ('host', 'is_of_cluster'),
    [
        ('127.64.0.0', True),
        ('127.223.255.255', True),
        (f'::ffff:{POD}', True),
        ('127.63.255.255', False),
        ('127.224.0.0', False),
        ('127.0.0.1', False),
        ('10.64.0.9', False),
        ('127.64.invalid', False),
        ('localhost', False),
        ('::1', False),
    ],
)
def test_another_program_is_refused_only_at_the_addresses_of_clusters(is_refused, host, is_of_cluster):
    assert is_refused(host, {ANY: STRANGER}) == is_of_cluster


@pytest.mark.parametrize(
    ('servers', 'is_other'),
    [
        ({ANY: STRANGER}, True),
        ({'::': STRANGER}, True),
        ({ANY: None}, True),
        ({ANY: ENDED}, True),
        ({ANY: STRANGER, '127.64.0.10': OF_POD}, True),
        ({ANY: ITSELF}, False),
        ({ANY: DESCENDANT}, False),
        ({ANY: OF_POD}, False),
        ({ANY: STRANGER, POD: None}, False),
        ({ANY: STRANGER, f'::ffff:{POD}': None}, False),
        ({'127.0.0.1': STRANGER}, False),
        ({}, False),
    ],
)
def test_a_connection_is_refused_only_if_a_program_outside_the_test_would_answer(is_refused, servers, is_other):
    assert is_refused(POD, servers) == is_other
