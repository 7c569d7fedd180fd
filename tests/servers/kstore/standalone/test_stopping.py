"""A member that is stopped fails no call: it hands over, sends its clients away, and answers what it has accepted."""

import asyncio
import itertools

import pytest
from structlog.testing import capture_logs

from kcore.network.grpc.status import Code, GrpcError
from kcore.tasks import stop
from kstore.client import StoreClient
from kstore.engine.disk import LmdbBackend
from kstore.errors import Corrupt
from kstore.member import shutdown
from kstore.server import Unusable
from tests.lab.waiting import until


async def leader_of(members, name):
    """The name of the leader that a member knows; None if it knows none."""
    client = await members.client(name)
    leader = (await client.call('Maintenance/Status')).leader
    return next(
        (member.name for member in (await client.call('Cluster/MemberList')).members if leader == member.ID), None
    )


async def waiting_for_a_lock(members, name):
    """Begin a call that stays under way until a lease is revoked. Returns the call, and that lease."""
    client = await members.client(name)
    held, wanted = [(await client.call('Lease/LeaseGrant', TTL=600)).ID for _ in range(2)]
    await client.call('Lock/Lock', name=b'lock', lease=held)
    waiting = asyncio.create_task(client.call('Lock/Lock', name=b'lock', lease=wanted))
    await until(lambda: client.call('KV/Range', key=b'lock/', range_end=b'lock0'), lambda found: found.count == 2)
    return client, waiting, held


async def test_rolling_restarts_of_the_leader_fail_no_write_and_apply_each_once(members, env):
    await members.found('abc')
    written = []
    numbers = itertools.count()
    is_over = False

    async def write(put):
        key = b'%d' % next(numbers)
        await put(key)
        written.append(key)

    async def through_grpc(client):
        client.metadata[b'hasleader'] = b'true'
        while not client.channel.failure:  # as gRPC's clients do, it begins no call after a GOAWAY
            await write(lambda key: client.call('KV/Put', key=key))

    async def through_own_protocol(client):
        while not is_over:
            await write(lambda key: client.put(key, b''))

    endpoints = [('127.0.0.1', members.ports[name, 'client']) for name in 'abc']
    async with StoreClient(endpoints, env, deadline_s=60) as own, asyncio.TaskGroup() as group:
        group.create_task(through_own_protocol(own))
        for name in 'abc' * 2:
            group.create_task(through_grpc(await members.client(name)))
        for _ in range(2):
            leader = await leader_of(members, 'a')
            goal = len(written) + 20
            await until(lambda goal=goal: len(written) > goal)
            await members.stop(leader)
            successors = {await leader_of(members, name) for name in 'abc' if name != leader}
            assert successors - {None, leader}, 'no election is left to do'
            await members.start(leader, members.cluster(*'abc'))
        is_over = True
        for name in 'abc':
            await members.stop(name)
            await members.start(name, members.cluster(*'abc'))
    stored = await (await members.client('a')).call('KV/Range', key=b'0', range_end=b':')
    assert {kv.key: kv.version for kv in stored.kvs} == dict.fromkeys(written, 1)


async def test_a_stopping_follower_takes_no_new_client_and_answers_the_call_under_way(members):
    await members.found('abc')
    leader = await leader_of(members, 'a')
    follower = min(set('abc') - {leader})
    client, waiting, held = await waiting_for_a_lock(members, follower)
    stopping = asyncio.create_task(members.stop(follower))
    await until(lambda: client.channel.failure)
    with pytest.raises(ConnectionRefusedError):
        await members.client(follower)
    await (await members.client(leader)).call('Lease/LeaseRevoke', ID=held)
    assert (await waiting).key.startswith(b'lock/')
    await stopping


async def test_endless_streams_end_with_a_status_at_which_clients_resume_them(members):
    await members.start('a')
    client = await members.client('a')
    lease = (await client.call('Lease/LeaseGrant', TTL=600)).ID
    await client.call('Election/Campaign', name=b'vote', lease=lease)
    requests = {
        'Watch/Watch': {'create_request': {'key': b'a'}},
        'Lease/LeaseKeepAlive': {'ID': lease},
        'Election/Observe': {'name': b'vote'},
    }
    streams = [client.stream(method) for method in requests]
    for stream, request in zip(streams, requests.values(), strict=True):
        stream.send(**request)
        await stream.read()
    unused = client.stream('Lease/LeaseKeepAlive')
    stopping = asyncio.create_task(members.stop('a'))
    for stream in streams:
        with pytest.raises(GrpcError, match='etcdserver: server stopped') as ending:
            await stream.read()
        assert ending.value.code == Code.UNAVAILABLE
    unused.send(ID=lease)
    assert (await unused.read()).TTL == 600
    await stopping


async def test_the_gateway_answers_a_request_that_has_begun_and_closes_its_other_connections(members):
    await members.start('a')

    async def post(route, body, size):
        reader, writer = await asyncio.open_connection('127.0.0.1', members.ports['a', 'client'])
        writer.write(
            b'POST /v3/%b HTTP/1.1\r\nexpect: 100-continue\r\ncontent-length: %d\r\n\r\n%b' % (route, size, body)
        )
        await reader.readuntil(b'\r\n\r\n')
        return reader, writer

    watch = b'{"create_request": {"key": "Yg=="}}'
    connections = [await post(b'kv/range', b'{}', 2), await post(b'watch', watch, len(watch))]
    connections.append(await post(b'kv/put', b'{"key":', len(b'{"key":"YQ=="}')))
    (idle, _), (watching, _), (putting, rest) = connections
    await watching.readuntil(b'"created"')
    with capture_logs() as logs:
        stopping = asyncio.create_task(members.stop('a'))
        await idle.read()
        assert b'etcdserver: server stopped' in await watching.read()
        rest.write(b'"YQ=="}')
        response = await putting.read()
        await stopping
    assert response.startswith(b'HTTP/1.1 200 OK')
    assert b'connection: close' in response
    assert [line for line in logs if line['log_level'] == 'warning'] == []
    for _, writer in connections:
        writer.close()


@pytest.mark.parametrize('cause', ['the time limit', 'a second signal', 'damage before', 'damage meanwhile'])
async def test_a_call_that_does_not_end_is_cut_off_by(members, monkeypatch, cause):
    monkeypatch.setattr(shutdown, 'DRAIN_S', 0.05 if cause == 'the time limit' else 3600)
    backends = []
    monkeypatch.setattr(
        'kstore.server.LmdbBackend', lambda *a, **k: backends.append(LmdbBackend(*a, **k)) or backends[0]
    )
    await members.start('a')
    client, waiting, _ = await waiting_for_a_lock(members, 'a')
    member = members.tasks.pop('a')
    if cause != 'damage before':
        member.cancel()
        await until(lambda: client.channel.failure)
    if cause == 'a second signal':
        await stop(member)
    elif cause == 'the time limit':
        await asyncio.wait([member])
        assert member.cancelled()
    else:
        backends[0].on_damage(Corrupt('a row has a wrong checksum'))
        with pytest.raises(Unusable, match='wrong checksum'):
            await member
    with pytest.raises(ConnectionError):
        await waiting


async def test_members_that_stop_together_do_not_wait_for_each_other(members, monkeypatch):
    monkeypatch.setattr(shutdown, 'HANDOVER_S', 3600)
    monkeypatch.setattr(shutdown, 'DRAIN_S', 3600)
    await members.found('abc')
    _, waiting, _ = await waiting_for_a_lock(members, 'a')
    await asyncio.gather(*map(members.stop, 'abc'))
    with pytest.raises(ConnectionError):
        await waiting


async def test_a_change_of_members_waits_for_a_handover_that_is_under_way(stores):
    store = await stores(3)
    absent = min({1, 2, 3} - {await store.leader()})
    await store.kill(absent)
    client = await store.client(deadline_s=60)
    await client.move_leader(absent)
    await client.member_add(4, store.add(4))
    assert (await client.status())['learners'] == [4]
