"""Which connections count as leading to another program. The machine's tables are made up, and nothing is sent."""

import errno
import os
import re
import socket
import sys
from types import SimpleNamespace
from typing import NamedTuple

import psutil
import pytest

from knode.runtime.door.shims import CONTAINER_VARIABLE
from kubeling.guard.addresses import programs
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
        self.pid = os.getpid() if pid in {ITSELF, None} else pid  # as psutil does for None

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


@pytest.fixture
def table(monkeypatch):
    """The machine's sockets, with every port taken. `add(local, pid, remote)` adds one."""
    rows = []
    monkeypatch.setattr(other_programs, '_refusals', {})
    monkeypatch.setattr(other_programs, '_blocks', [])
    monkeypatch.setattr(programs, 'bind_error', lambda *_: errno.EADDRINUSE)
    monkeypatch.setattr(psutil, 'net_connections', lambda _: rows)
    monkeypatch.setattr(psutil, 'Process', Process)
    return lambda local, pid, remote=(): rows.append(SimpleNamespace(laddr=local, raddr=remote, pid=pid))


def is_let_through(address, kind=socket.SOCK_STREAM):
    """Whether a connection is allowed. A refusal is dropped, because the plugin would fail the test for it."""
    is_allowed = try_to_connect(address, kind)
    other_programs._refusals.clear()
    return is_allowed


def try_to_connect(address, kind=socket.SOCK_STREAM):
    with other_programs.refused():
        try:
            other_programs._audit('socket.connect', (SimpleNamespace(type=kind), address))
        except ConnectionRefusedError:
            return False
    return True


def test_only_a_server_at_the_same_port_counts(table):
    table((), None)
    table(Address(ANY, 80), STRANGER)
    table(Address(POD, 80), STRANGER, Address('127.0.0.1', 40000))  # a connection that the stranger has accepted
    assert {port: is_let_through((POD, port)) for port in (80, 81)} == {80: False, 81: True}


@pytest.mark.parametrize(('error', 'is_free'), [(0, True), (errno.EACCES, False)])
def test_the_table_counts_only_if_the_port_cannot_be_bound(table, monkeypatch, error, is_free):
    table(Address(ANY, 80), STRANGER)
    monkeypatch.setattr(programs, 'bind_error', lambda *_: error)
    assert is_let_through((POD, 80)) == is_free


@pytest.mark.parametrize(
    ('address', 'kind'),
    [
        ((POD, 80), socket.SOCK_RAW),
        (None, socket.SOCK_STREAM),  # sendmsg on a connected socket
        ('/run/socket', socket.SOCK_STREAM),
        ((0, 80), socket.SOCK_DGRAM),  # netlink
    ],
)
def test_what_is_not_tcp_or_udp_to_an_address_is_let_through(table, address, kind):
    table(Address(ANY, 80), STRANGER)
    assert is_let_through(address, kind)


def test_a_connection_is_let_through_after_the_block(table):
    table(Address(ANY, 80), STRANGER)
    assert not is_let_through((POD, 80))
    sys.audit('socket.connect', SimpleNamespace(type=socket.SOCK_STREAM), (POD, 80))
    assert other_programs._refusals == {}


def test_uvloop_is_refused_only_during_the_block(table, monkeypatch):
    class Loop:
        def create_connection(self, _factory, host, port):
            return host, port

    monkeypatch.setitem(sys.modules, 'uvloop', SimpleNamespace(Loop=Loop))
    table(Address(ANY, 80), STRANGER)
    with other_programs.refused(), pytest.raises(ConnectionRefusedError):
        Loop().create_connection(None, POD, 80)
    with pytest.raises(UsageError, match=f'a connection to {POD}:80'):
        other_programs.raise_refusals(None)
    assert Loop().create_connection(None, POD, 80) == (POD, 80)


@pytest.mark.parametrize(('origin', 'suffix'), [('test_db.py:3', ', at test_db.py:3'), ('', '')])
def test_all_connections_are_refused_and_the_first_twenty_are_reported(table, monkeypatch, origin, suffix):
    monkeypatch.setattr(other_programs, 'users_line', lambda _: origin)
    table(Address(ANY, 80), STRANGER)
    assert [try_to_connect((f'127.64.0.{n}', 80)) for n in range(22)] == [False] * 22
    with pytest.raises(UsageError) as raised:
        other_programs.raise_refusals(None)
    assert re.findall(r'a connection to (.*)', str(raised.value)) == [f'127.64.0.{n}:80{suffix}' for n in range(20)]


@pytest.mark.parametrize(
    ('servers', 'is_other'), [({ANY: None}, True), ({ANY: ENDED}, True), ({ANY: STRANGER, POD: None}, False)]
)
def test_a_server_without_a_known_process_is_another_unless_one_has_the_exact_address(monkeypatch, servers, is_other):
    rows = [SimpleNamespace(laddr=Address(ip, 5432), raddr=(), pid=pid) for ip, pid in servers.items()]
    monkeypatch.setattr(programs, 'bind_error', lambda *_: errno.EADDRINUSE)
    monkeypatch.setattr(psutil, 'net_connections', lambda _: rows)
    monkeypatch.setattr(psutil, 'Process', Process)
    assert programs.leads_to_other(socket.SOCK_STREAM, POD, 5432) is is_other


def test_the_refusal_at_a_simulated_pod_names_the_remedy():
    with pytest.raises(ConnectionRefusedError, match=r'238\.64\.0\.9:80 .* whose pods are simulated, .* runs them'):
        other_programs._check(socket.SOCK_STREAM, '238.64.0.9', 80)
