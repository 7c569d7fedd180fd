"""Connections and flows between the proxies of two agents."""

import asyncio
import contextlib
import random
import socket
from ipaddress import IPv4Network

import pytest
from hypothesis import given, seed
from hypothesis import strategies as st

from kcore.contracts.ingress import PROXY_SERVICE_LABELS
from knode.network.mesh import offers
from knode.network.mesh.frames import HEAD, PAYLOAD_BYTES_MAX, WINDOW_BYTES, BadFrame, Kind, Open, Reader
from knode.network.mesh.link import Link
from knode.network.mesh.peers import Peer, Table, cluster_mode
from knode.network.mesh.streams import Stream
from knode.network.proxy.ingress import targets
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.plan import DNS_SERVICE
from tests.lab.waiting import until
from tests.support import loops
from tests.support.knode.network.mesh.addresses import CLIENT, FAR, NEAR, NET, POD, VIP
from tests.support.knode.network.mesh.pair import PORT


async def test_many_connections_share_one_link_and_the_pod_sees_the_client(pair):
    async def exchange(client, server, data):
        assert server.getpeername()[0] == CLIENT
        for sender, receiver in ((client, server), (server, client)):
            assert (await asyncio.gather(pair.write(sender, data), pair.read(receiver)))[1] == data

    sizes = [0, 1, WINDOW_BYTES, 5 * WINDOW_BYTES + 1, *range(1000, 1020)]
    await asyncio.gather(*[exchange(*await pair.connect(), random.Random(n).randbytes(n)) for n in sizes])
    [link] = pair.listener.links
    await until(lambda: not link.streams and not pair.near.connections)


async def test_a_pod_that_does_not_read_stalls_only_its_own_connection(pair):
    flood, deaf = await pair.connect()
    size = 32 << 20
    writing = asyncio.create_task(pair.write(flood, bytes(size)))
    for _ in range(30):
        client, server = await pair.connect()
        await pair.write(client, b'x')
        assert await pair.read(server) == b'x'
    assert pair.near.bytes < size / 2
    assert len(await pair.read(deaf)) == size
    await writing


@pytest.mark.parametrize('address', [str(FAR[6]), f'{NET}.9.5'], ids=['no pod there', 'unknown node'])
async def test_a_program_of_the_machine_never_answers_for_a_remote_address(pair, address):
    impostor = pair.keep(socket.create_server((address, PORT)))
    pair.lead_to(address)
    with pytest.raises(ConnectionResetError):
        await pair.read(pair.dial())
    with pytest.raises(BlockingIOError):
        impostor.accept()


async def test_a_server_admits_the_tcp_ports_of_its_ingress_and_a_dead_server_is_skipped(pair):
    proxy = (f'{NET}.3.1', PORT)
    other = (f'{NET}.3.2', PORT)
    refused = [other, (proxy[0], PORT + 1)]
    listening, *_ = (pair.keep(socket.create_server(address)) for address in (proxy, *refused))
    assert not pair.listener.serves(Open(False, proxy, CLIENT))
    pair.services.put(
        {
            'metadata': {'name': 's', 'labels': PROXY_SERVICE_LABELS},
            'spec': {'clusterIP': proxy[0], 'ports': [{'port': PORT}]},
            'status': {'loadBalancer': {'ingress': [{'ip': other[0]}]}},
        }
    )
    target = Target('d/s', 'd/s', tuple(Backend(VIP, PORT, via=proxy, through=node) for node in ('dead', 'far')))
    pair.ports.set('d/s', Plan({Frontend('TCP', VIP, PORT): target}, {}))
    pair.dial()
    assert pair.keep((await pair.loop.sock_accept(listening))[0]).getpeername()[0] == CLIENT
    assert not any(pair.listener.serves(Open(False, address, CLIENT)) for address in refused)
    assert not pair.listener.serves(Open(True, proxy, CLIENT))
    listening.close()
    assert not pair.listener.serves(Open(False, proxy, CLIENT))
    pair.far_ports.set('d/s', Plan({Frontend('TCP', *proxy): target}, {}))
    assert not pair.listener.serves(Open(False, proxy, CLIENT)), 'the agent itself listens there'


async def test_datagrams_reach_the_udp_port_of_a_gateway_on_a_server(pair):
    proxy = (f'{NET}.3.1', PORT)
    client, server = (pair.keep(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(2))
    client.bind((CLIENT, 0))
    server.bind(proxy)
    service = {
        'metadata': {'name': 's', 'labels': PROXY_SERVICE_LABELS},
        'spec': {'clusterIP': proxy[0], 'ports': [{'port': PORT, 'protocol': 'UDP'}]},
        'status': {'loadBalancer': {'ingress': [{'ip': VIP}]}},
    }
    pair.services.put(service)
    frontend = Frontend('UDP', VIP, PORT)
    pair.ports.set('d/s', Plan({frontend: dict(targets(service, ['dead', 'far']))[frontend]}, {}))
    client.sendto(b'question', (VIP, PORT))
    data, sender = await loops.receive_from(server, 100)
    assert (data, sender[0]) == (b'question', CLIENT)
    server.sendto(b'answer', sender)
    assert await pair.loop.sock_recv(client, 100) == b'answer'


async def test_a_deleted_node_loses_its_link_until_it_is_back(pair):
    ends = await pair.connect()
    pair.nodes.clear()
    pair.listener.review()
    for sock in (*ends, pair.dial()):
        with pytest.raises(ConnectionResetError):
            await pair.read(sock)
    pair.nodes.add('near')
    await until(lambda: any(link.connected for link in pair.carrier.links()))
    await pair.connect()


async def test_datagrams_keep_their_boundaries_and_skip_a_name_server_that_refuses(pair):
    client, server = (pair.keep(socket.socket(type=socket.SOCK_DGRAM)) for _ in range(2))
    client.bind((CLIENT, 0))
    server.bind((POD, PORT))
    pair.lead_to(str(FAR[4]), str(FAR[6]), str(FAR[7]), POD, service=DNS_SERVICE)
    for data in (b'first', b'', bytes(60_000)):
        client.sendto(data, (VIP, PORT))
        got, sender = await loops.receive_from(server, 1 << 16)
        assert (got, sender[0]) == (data, CLIENT)
        server.sendto(data, sender)
        assert await pair.loop.sock_recv(client, 1 << 16) == data


async def test_the_next_agent_gets_new_connections_while_old_ones_go_on(pair):
    client, server = await pair.connect()
    old = pair.listener
    await pair.listen()
    await old.leave()
    await pair.connect()
    assert [len(link.streams) for link in (*old.links, *pair.listener.links)] == [1, 1]
    await pair.write(server, b'still here')
    assert await pair.read(client) == b'still here'


async def test_a_node_offers_only_its_own_addresses(pair):
    own = Frontend('TCP', str(FAR[8]), PORT)
    foreign = Frontend('TCP', CLIENT, PORT)
    pair.offers.set('pod', [own, foreign])
    await until(lambda: pair.ports.route(own))
    assert pair.ports.route(foreign) is None
    for link in pair.listener.links:
        link.abort()
    pair.offers.set('pod', [])  # while the link is down
    await until(lambda: not pair.ports.route(own))


REQUEST = Open(False, (POD, PORT), CLIENT).encode()
OPEN = HEAD.pack(Kind.OPEN, 1, len(REQUEST)) + REQUEST


@pytest.mark.parametrize(
    ('user', 'sent'),
    [
        (('near', 'system:masters'), OPEN),
        (('system:node:near',), OPEN),
        (('system:node:near', 'system:nodes'), HEAD.pack(Kind.DATA, 1, PAYLOAD_BYTES_MAX + 1)),
        (('system:node:near', 'system:nodes'), HEAD.pack(Kind.OPEN, 1, 0)),
    ],
    ids=['user', 'no group', 'long frame', 'short request'],
)
async def test_a_wrong_user_or_a_bad_frame_ends_the_link(pair, user, sent):
    with contextlib.suppress(ConnectionError):
        reader, writer = await asyncio.open_connection(*pair.sock.getsockname(), ssl=pair.identity(*user).client())
        pair.stack.callback(writer.close)
        writer.write(sent)
        await reader.read()
    with pytest.raises(BlockingIOError):
        pair.pod.accept()


@pytest.mark.parametrize(
    'frames',
    [
        [(Kind.END, b''), (Kind.DATA, b'a')],
        [(Kind.END, b'')] * 2,
        [(Kind.DATA, bytes(WINDOW_BYTES)), (Kind.DATA, b'a')],
    ],
    ids=['data after the end', 'two ends', 'past the window'],
)
async def test_a_stream_refuses_a_frame_that_breaks_its_order_or_its_window(frames):
    stream = Stream(Link(), 1)
    stream.receive(*frames[0])
    with pytest.raises(BadFrame):
        stream.receive(*frames[1])


@seed(1)
@given(st.lists(st.tuples(st.integers(0, 255), st.integers(0, 2**32 - 1), st.binary())), st.integers(1, 30))
def test_frames_are_read_wherever_the_bytes_are_cut(frames, step):
    data = b''.join(HEAD.pack(kind, n, len(body)) + body for kind, n, body in frames)
    reader = Reader()
    assert [frame for at in range(0, len(data), step) for frame in reader.feed(data[at : at + step])] == frames


@pytest.mark.parametrize('offer', [b'', b'7', b'["a",7]', b'["a",{}]', b'["a",[["TCP","x",1]]]', b'["a",[[1]]]'])
def test_a_malformed_offer_is_a_protocol_error(offer):
    with pytest.raises(BadFrame):
        offers.decode(offer, FAR)


def test_only_pod_addresses_of_other_machines_have_an_owner():
    peers = [Peer('far', FAR, '10.0.0.2'), Peer('beside', IPv4Network(f'{NET}.3.0/24'), '10.0.0.1')]
    table = Table([NEAR], peers, {'10.0.0.1'})
    asked = POD, CLIENT, f'{NET}.3.2', f'{NET}.4.2', '10.0.0.2'
    assert [table.owner(address) for address in asked] == ['far', None, None, '', None]


def test_the_oldest_node_with_kernel_routes_decides_the_network_mode():
    peers = [Peer(mode, FAR, '', 1, mode, str(age)) for age, mode in enumerate(['carrier', 'vxlan', 'routes'])]
    assert (cluster_mode(peers), cluster_mode(peers[:1])) == ('vxlan', 'carrier')


async def test_a_client_at_its_share_of_another_machines_flows_loses_its_longest_idle_one(pair):
    pair.far.flows_max = 2
    pod = pair.keep(socket.socket(type=socket.SOCK_DGRAM))
    pod.bind((POD, PORT))
    for number in range(5):
        pair.keep(socket.socket(type=socket.SOCK_DGRAM)).sendto(bytes([number]), (VIP, PORT))
        async with asyncio.timeout(30):
            assert await pair.loop.sock_recv(pod, 1) == bytes([number])
    assert (pair.far.flows, pair.far.refused) == (2, 0)
