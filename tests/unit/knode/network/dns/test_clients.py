"""A name server gives no answer to an address outside its cluster."""

import socket

import dns.asyncquery
import dns.message
import dns.rcode
import pytest
from prometheus_client import CollectorRegistry

from kcore.tasks import start_detached, stop
from knode.network.dns.forward import DnsForwarder
from knode.network.dns.server import DnsServer
from knode.network.dns.zone import Zone, ZoneSources

HOST = '127.0.0.1'
MEMBER = '127.0.0.2'
STRANGER = '127.0.0.3'
QUERY = dns.message.make_query('none.ns.svc.cluster.local', 'A')


@pytest.fixture
async def ports(env):
    """The UDP and the TCP port of a server whose only client is MEMBER."""
    sources = ZoneSources(lambda key: None, lambda ip: (), lambda key: (), lambda ip: (), lambda name: True)
    server = DnsServer(env, Zone(sources, 'cluster.local', HOST), DnsForwarder(list), CollectorRegistry())
    server.is_client = MEMBER.__eq__
    with socket.socket(type=socket.SOCK_DGRAM) as udp, socket.create_server((HOST, 0)) as tcp:
        udp.bind((HOST, 0))
        serving = start_detached('dns', server.serve(udp, tcp))
        yield udp.getsockname()[1], tcp.getsockname()[1]
        await stop(serving)


async def test_a_strangers_datagram_is_ignored(ports):
    with socket.socket(type=socket.SOCK_DGRAM) as stranger:
        stranger.bind((STRANGER, 0))
        stranger.sendto(QUERY.to_wire(), (HOST, ports[0]))
        later = await dns.asyncquery.udp(QUERY, HOST, port=ports[0], source=MEMBER)
        assert later.rcode() == dns.rcode.NXDOMAIN
        with pytest.raises(BlockingIOError):
            stranger.recv(512, socket.MSG_DONTWAIT)


async def test_a_strangers_connection_is_closed(ports):
    assert (await dns.asyncquery.tcp(QUERY, HOST, port=ports[1], source=MEMBER)).rcode() == dns.rcode.NXDOMAIN
    with pytest.raises((EOFError, ConnectionError)):
        await dns.asyncquery.tcp(QUERY, HOST, port=ports[1], source=STRANGER)
