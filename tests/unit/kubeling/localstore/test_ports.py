"""Ports that processes share out among themselves."""

import socket
import uuid
from collections import deque
from types import SimpleNamespace

import pytest

from kubeling.localstore import ports
from kubeling.localstore.ports import BATCH, HOST, LOCK_PORT_OFFSET, free_port, free_ports, give_back, reserve


@pytest.fixture
def pool(monkeypatch):
    """Sets the ports that this process has not given out yet."""
    monkeypatch.setattr(ports, '_GIVEN_BACK', deque())
    return lambda new: monkeypatch.setattr(ports, '_NEW', iter(new))


def test_a_name_has_one_holder_at_a_time():
    name = uuid.uuid4().hex
    with reserve(name, 0):
        assert reserve(name, 0) is None
    with reserve(name, 0) as again:
        assert name.encode() in again.getsockname()


def test_a_name_that_cannot_be_bound_is_an_error_and_does_not_count_as_held():
    with pytest.raises(OSError, match='too long'):
        reserve('x' * 200, 0)


def test_without_abstract_sockets_a_udp_port_is_the_lock(monkeypatch):
    monkeypatch.setattr(ports, 'sys', SimpleNamespace(platform='darwin'))
    with reserve('first', -LOCK_PORT_OFFSET) as lock:  # the kernel chooses a port
        host, port = lock.getsockname()
        assert (lock.type, host) == (socket.SOCK_DGRAM, HOST)
        assert reserve('second', port - LOCK_PORT_OFFSET) is None


def test_the_batches_of_other_processes_are_passed_over(monkeypatch):
    lock = SimpleNamespace(detach=lambda: None)
    monkeypatch.setattr(ports, 'BATCHES', (100, 200, 300))
    monkeypatch.setattr(ports, 'reserve', lambda _, first: lock if first == 200 else None)
    assert list(ports._own_ports()) == list(range(200, 200 + BATCH))


def test_a_port_at_which_a_program_listens_is_passed_over(request):
    free = free_port()
    with socket.create_server((HOST, 0)) as server:
        request.getfixturevalue('pool')([server.getsockname()[1], free])
        assert free_port() == free
    with pytest.raises(OSError, match='other processes have reserved all ports'):
        free_port()


def test_a_port_that_was_given_back_is_used_again_only_after_a_batch_of_others(pool, monkeypatch):
    monkeypatch.setattr(ports, 'is_unused', lambda _: True)
    pool([1, 2])
    give_back(range(100, 100 + BATCH))
    assert free_port() == 1
    give_back([200])
    assert free_ports(2) == [100, 2]
