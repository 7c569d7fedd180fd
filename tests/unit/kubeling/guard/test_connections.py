"""The guard's verdicts on addresses and TLS names. Names are resolved by a table, and nothing is sent."""

import socket
from types import SimpleNamespace

import pytest

from kubeling.guard.connections import Guard
from kubeling.guard.own import Endpoint, OwnCluster

NAME = 'work.invalid'
ADDRESS = '127.0.0.7'
PROXY = Endpoint('proxy.invalid', 3128)
SERVERS = (Endpoint(NAME, 6443), Endpoint(NAME, 7443), Endpoint('other.invalid', 8443), Endpoint('localhost', 9443))


class Refused(Exception):
    pass


def refuse(attempt):
    raise Refused(attempt)


def refusal(check, *arguments):
    try:
        check(*arguments)
    except Refused as error:
        return str(error).removesuffix(', which the file names')
    return None


@pytest.fixture
def resolver(monkeypatch):
    resolver = SimpleNamespace(addresses={NAME: ADDRESS}, asked=[])

    def look_up(host, _port, **_):
        resolver.asked.append(host)
        if host not in resolver.addresses:
            raise socket.gaierror(socket.EAI_NONAME, 'unknown name')
        return [(socket.AF_INET, socket.SOCK_STREAM, 0, '', (resolver.addresses[host], 0))]

    monkeypatch.setattr(socket, 'getaddrinfo', look_up)
    return resolver


@pytest.fixture
def guard(resolver):
    return Guard(OwnCluster(dict.fromkeys(SERVERS, 'the file'), frozenset(), '', frozenset([PROXY])), refuse, dict)


def test_another_port_of_the_servers_host_is_reachable_and_the_servers_are_then_told_by_address(guard):
    assert refusal(guard.check_tls, NAME).startswith(f'a request to {NAME}:')
    assert refusal(guard.check_connection, NAME, 443) is None
    assert refusal(guard.check_tls, NAME) is None
    assert {port: refusal(guard.check_connection, ADDRESS, port) for port in (443, 6443, 7443, 8443)} == {
        443: None,
        6443: f'a connection to {NAME}:6443',
        7443: f'a connection to {NAME}:7443',
        8443: None,
    }
    assert refusal(guard.check_connection, *PROXY).startswith(f'a connection to {NAME}:')
    assert refusal(guard.check_tls, 'other.invalid') == 'a request to other.invalid:8443'


def test_the_name_stays_refused_if_it_cannot_be_resolved(guard, resolver):
    resolver.addresses.clear()
    assert refusal(guard.check_connection, NAME, 443) is None
    assert refusal(guard.check_tls, NAME).startswith(f'a request to {NAME}:')


def test_a_name_is_looked_up_once_and_only_when_the_guarded_code_uses_it(guard, resolver):
    guard.check_connection('unrelated.invalid', 443)
    guard.check_connection('localhost', 443)
    assert resolver.asked == []
    guard.check_connection(NAME, 443)
    guard.check_connection(NAME, 80)
    assert resolver.asked == [NAME]


@pytest.mark.parametrize(
    ('host', 'port', 'server'),
    [
        ('WORK.invalid.', 6443, f'{NAME}:6443'),
        (NAME.encode(), '6443', f'{NAME}:6443'),
        ('::ffff:127.0.0.1', 9443, 'localhost:9443'),
        ('127.0.0.2', 9443, None),
        (None, 9443, None),
        ('localhost', None, None),
    ],
)
def test_a_connection_is_refused_in_each_spelling_of_a_server(guard, host, port, server):
    assert refusal(guard.check_connection, host, port) == (server and f'a connection to {server}')


@pytest.mark.parametrize('name', ['localhost', 'unrelated.invalid', '', None])
def test_tls_is_allowed_to_this_machine_and_to_other_names(guard, name):
    assert refusal(guard.check_tls, name) is None
