"""The reserve of descriptors: who may take which number. The limit of the process is simulated."""

import errno
import os
import resource
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs

from kcore.env import openfiles
from kcore.env.accepting import RESERVE_S, handshake_limit_s
from kcore.env.disk import is_out_of_files


@pytest.fixture(autouse=True)
def limit(monkeypatch):
    """The soft limit, which is 80 unless the test changes it."""
    limit = SimpleNamespace(soft=80, RLIMIT_NOFILE=resource.RLIMIT_NOFILE, RLIM_INFINITY=resource.RLIM_INFINITY)
    limit.getrlimit = lambda _: (limit.soft, resource.RLIM_INFINITY)
    monkeypatch.setattr(openfiles, 'resource', limit)
    monkeypatch.setattr(openfiles.Peak, 'descriptors', 0)
    openfiles._warn.cache_clear()
    return limit


def connection(number: int) -> SimpleNamespace:
    return SimpleNamespace(fileno=lambda: number)


@pytest.mark.parametrize(
    ('number', 'is_accepted', 'is_for_clients', 'handshake_s'),
    [(59, True, True, 60), (60, True, False, RESERVE_S), (69, True, False, RESERVE_S), (70, False, False, RESERVE_S)],
)
def test_clients_get_three_quarters_of_the_descriptors_and_peers_an_eighth_more(
    number, is_accepted, is_for_clients, handshake_s
):
    transport = SimpleNamespace(get_extra_info={'socket': connection(number)}.get)
    assert openfiles.may_accept(connection(number)) == is_accepted
    assert openfiles.may_serve_client(transport) == is_for_clients
    assert handshake_limit_s(connection(number), 60) == handshake_s


def test_a_simulated_connection_needs_no_descriptor():
    assert openfiles.may_serve_client(SimpleNamespace(get_extra_info={}.get))


def test_a_process_without_a_limit_keeps_a_reserve_too(limit):
    limit.soft = resource.RLIM_INFINITY
    assert openfiles.client_descriptors() == 49_152


def test_a_shortage_is_logged_once_in_a_period(monkeypatch):
    def warnings(number: int, now_s: float) -> list[int]:
        monkeypatch.setattr(openfiles, 'time', SimpleNamespace(monotonic=lambda: now_s))
        with capture_logs() as logs:
            openfiles.may_accept(connection(number))
        return [entry['limit'] for entry in logs]

    assert warnings(69, 0) == []
    assert warnings(70, 1) == [80]
    assert warnings(71, 59) == []
    assert warnings(70, 60) == [80]


def test_a_file_is_opened_for_a_client_only_outside_the_reserve(limit):
    limit.soft = 1 << 20
    assert openfiles.may_open_for_client()
    limit.soft = 0
    assert not openfiles.may_open_for_client()


def test_no_file_is_opened_for_a_client_when_no_descriptor_is_free(monkeypatch):
    def fail(*_):
        raise OSError(errno.EMFILE, 'Too many open files')

    with monkeypatch.context() as patch:
        patch.setattr(os, 'open', fail)
        assert not openfiles.may_open_for_client()


@pytest.mark.parametrize(
    ('number', 'expected'), [(errno.EMFILE, True), (errno.ENFILE, True), (errno.EIO, False), (errno.ENOSPC, False)]
)
def test_a_lack_of_descriptors_is_told_from_a_failure_of_the_disk(number, expected):
    assert is_out_of_files(OSError(number, os.strerror(number))) == expected
