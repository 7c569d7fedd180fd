"""The name servers of a RUN, and the addresses to which its relay would connect. Nothing is sent."""

import socket

import pytest

from kubeling.build import network

OF_MACHINE = b'# generated\nnameserver 127.0.0.53\nsearch corp.test\n  nameserver 2001:db8::53\noptions ndots:2\n'
FOUR_SERVERS = b''.join(b'nameserver 198.51.100.%d\n' % n for n in range(1, 5))


@pytest.fixture
def resolv_conf(tmp_path, monkeypatch):
    monkeypatch.setattr(network, 'RESOLVER', str(tmp_path / 'resolv.conf'))
    return tmp_path / 'resolv.conf'


@pytest.mark.parametrize(
    ('kind', 'seen'),
    [
        ('default', b'nameserver 192.0.0.3\nnameserver 192.0.0.4\n# generated\nsearch corp.test\noptions ndots:2\n'),
        ('host', OF_MACHINE),
        ('none', OF_MACHINE),
    ],
)
def test_only_a_relayed_command_gets_other_name_servers_than_its_machine(resolv_conf, kind, seen):
    resolv_conf.write_bytes(OF_MACHINE)
    assert network.resolver(kind) == seen


@pytest.mark.parametrize(
    ('text', 'servers'),
    [
        (None, {'192.0.0.3': '127.0.0.1'}),
        (b'search corp.test\n', {'192.0.0.3': '127.0.0.1'}),
        (b'# caf\xe9\nnameserver 127.0.0.53\n', {'192.0.0.3': '127.0.0.53'}),
        (OF_MACHINE, {'192.0.0.3': '127.0.0.53', '192.0.0.4': '2001:db8::53'}),
        (FOUR_SERVERS, {'192.0.0.3': '198.51.100.1', '192.0.0.4': '198.51.100.2', '192.0.0.5': '198.51.100.3'}),
    ],
    ids=['no file', 'none', 'not UTF-8', 'two', 'four'],
)
def test_the_first_three_name_servers_are_relayed_or_else_the_localhost(resolv_conf, text, servers):
    if text is not None:
        resolv_conf.write_bytes(text)
    assert network.name_servers() == servers


def destination(server, kind):
    """The endpoint that the relay chooses for a server. Its socket is closed unconnected."""
    sock, endpoint = network._Relay(None, None, {'192.0.0.3': '127.0.0.53'})._socket_for(server, kind)
    with sock:
        assert (sock.type, sock.getblocking()) == (kind, False)
    return endpoint


BOTH_PROTOCOLS = pytest.mark.parametrize('kind', [socket.SOCK_STREAM, socket.SOCK_DGRAM], ids=['tcp', 'udp'])


@BOTH_PROTOCOLS
@pytest.mark.parametrize(
    ('server', 'chosen'),
    [
        (('198.51.100.1', 80), ('198.51.100.1', 80)),
        (('198.51.100.1', 53), ('198.51.100.1', 53)),
        (('10.0.0.1', 80), ('10.0.0.1', 80)),
        (('192.0.0.8', 80), ('192.0.0.8', 80)),
        (('192.0.0.3', 53), ('127.0.0.53', 53)),
    ],
    ids=str,
)
def test_the_relay_serves_other_hosts_and_the_name_servers_of_its_machine(server, chosen, kind):
    assert destination(server, kind) == chosen


@BOTH_PROTOCOLS
@pytest.mark.parametrize(
    'server',
    [
        ('127.0.0.1', 80),
        ('127.96.0.1', 443),
        ('127.0.0.53', 53),
        ('169.254.7.7', 80),
        ('0.0.0.0', 80),
        ('0.1.2.3', 80),
        ('192.0.0.7', 80),
        ('192.0.0.3', 80),
        ('192.0.0.4', 53),
    ],
    ids=str,
)
def test_the_relay_refuses_the_localhost_the_link_and_its_own_range(server, kind):
    with pytest.raises(ConnectionRefusedError):
        destination(server, kind)
