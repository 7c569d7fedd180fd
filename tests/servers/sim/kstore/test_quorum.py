"""What each of the store's three protocols serves with and without a quorum, as docs/reference/guarantees.md says."""

import asyncio
import base64
import contextlib
import json
from functools import partial

import pytest

from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient
from kstore.errors import StoreError
from tests.support.kstore.etcdapi.simulated import simulated
from tests.support.sim.kstore.store_world import PORT

KEY = b'k'
TTL_S = 5
PATIENCE_S = 2


class Failed(Exception):
    """The JSON gateway has responded with an error."""


class Native:
    """A client of one member. `read` returns the revision that the response names, and the last one of `KEY`."""

    def __init__(self, store, machine):
        self.env = store.world.host('user').env
        self.address = machine.host.name

    async def _call(self, method, *arguments, **options):
        async with StoreClient([(self.address, PORT)], self.env, follow_leader=False) as client:
            return await getattr(client, method)(*arguments, **options)

    async def read(self, *, serializable=False):
        reply = await self._call('get', KEY, serializable=serializable)
        return reply.revision, reply.kv.mod_revision

    async def write(self):
        await self._call('put', b'other', b'')

    async def renew(self, lease):
        await self._call('lease_keepalive', lease)


class Grpc:
    def __init__(self, store, machine):
        self.connect = partial(store.etcd, machine)

    async def read(self, *, serializable=False):
        reply = await (await self.connect()).call('KV/Range', key=KEY, serializable=serializable)
        return reply.header.revision, reply.kvs[0].mod_revision

    async def write(self):
        await (await self.connect()).call('KV/Put', key=b'other')

    async def renew(self, lease):
        stream = (await self.connect()).stream('Lease/LeaseKeepAlive')
        stream.send(ID=lease)
        await stream.read()


class Gateway(Native):
    async def _call(self, path, **request):
        reader = asyncio.StreamReader()
        transport, _ = await self.env.net.connect(partial(asyncio.StreamReaderProtocol, reader), self.address, PORT)
        body = json.dumps(request)
        transport.write(f'POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {len(body)}\r\n\r\n'.encode())
        transport.write(body.encode())
        with contextlib.closing(transport):
            response = (await reader.read(4096)).decode()
            while '{' not in response:
                response += (await reader.read(4096)).decode()
        reply, _ = json.JSONDecoder().raw_decode(response, response.index('{'))
        if 'error' in reply:
            raise Failed(reply)
        return reply

    async def read(self, *, serializable=False):
        reply = await self._call('kv/range', key=base64.b64encode(KEY).decode(), serializable=serializable)
        return int(reply['header']['revision']), int(reply['kvs'][0]['mod_revision'])

    async def write(self):
        await self._call('kv/put', key=base64.b64encode(b'other').decode())

    async def renew(self, lease):
        await self._call('lease/keepalive', ID=str(lease))


async def succeeds(call) -> bool:
    try:
        await asyncio.wait_for(call, PATIENCE_S)
    except TimeoutError, StoreError, GrpcError, Failed:
        return False
    return True


async def served(store, machine, lease) -> list[bool]:
    """Whether a member serves a linearizable read, a write and a renewal, in each protocol."""
    clients = [protocol(store, machine) for protocol in (Native, Grpc, Gateway)]
    calls = [call for client in clients for call in (client.read(), client.write(), client.renew(lease))]
    return await asyncio.gather(*map(succeeds, calls))


@pytest.mark.parametrize('role', ['leader', 'follower'])
@simulated(3)
async def test_a_member_that_is_cut_off_serves_only_serializable_reads_which_name_their_revision(store, role):
    writer = await store.native()
    lease = await writer.lease_grant(3600)
    old = (await writer.put(KEY, b'old')).revision
    await asyncio.sleep(1)
    alone = store.leader() if role == 'leader' else store.follower
    store.isolate(alone)
    await asyncio.sleep(2)
    await (await store.etcd()).call('KV/Put', key=KEY, value=b'new')
    assert await served(store, alone, lease) == [False] * 9
    for protocol in (Native, Grpc, Gateway):
        assert await protocol(store, alone).read(serializable=True) == (old, old)


@simulated(3)
async def test_a_leader_that_wakes_up_after_its_successors_election_serves_nothing(store):
    writer = await store.native()
    lease = await writer.lease_grant(3600)
    await writer.put(KEY, b'old')
    former = store.leader()
    former.host.pause()
    store.isolate(former)
    await writer.put(KEY, b'new')
    assert store.leader() is not former
    former.host.resume()
    assert await served(store, former, lease) == [False] * 9


@pytest.mark.parametrize(('members', 'tolerated'), [(3, 1), (5, 2)])
def test_a_majority_serves_and_without_one_nothing_is_written_and_no_lease_expires(members, tolerated):
    @simulated(members)
    async def scenario(store):
        leader = store.leader()
        followers = [machine for machine in store.machines if machine is not leader]
        for machine in followers[:tolerated]:
            await store.kill(machine)
        client = await store.native()
        lease = await client.lease_grant(TTL_S)
        written = (await client.put(KEY, b'', lease=lease)).revision
        assert await served(store, leader, lease) == [True] * 9
        await store.kill(followers[tolerated])
        await asyncio.sleep(1)  # a leader renews leases for a moment after its last contact
        assert await served(store, leader, lease) == [False] * 9
        await asyncio.sleep(2 * TTL_S)
        assert (await Native(store, leader).read(serializable=True))[1] == written

    scenario()


@pytest.mark.parametrize('jump_s', [-86400, 86400])
@simulated()
async def test_a_lease_lasts_its_time_whatever_the_wall_clock_does_and_its_keys_go_at_one_revision(store, jump_s):
    client = await store.native()
    lease = await client.lease_grant(TTL_S)
    for key in (b'a', b'b'):
        await client.put(key, b'', lease=lease)
    async with client.watch(b'a', b'c') as stream:
        asked_at = store.world.clock.monotonic()
        await client.lease_keepalive(lease)
        store.world.clock.jump_wall(jump_s)
        batch = await anext(stream)
    assert TTL_S <= store.world.clock.monotonic() - asked_at <= TTL_S + 1
    assert [(event.type, event.kv.mod_revision) for event in batch.events] == [('delete', batch.revision)] * 2
