"""Auth of the store: tokens, certificates, the native protocol and peers."""

import asyncio
import base64
import contextlib
import threading
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import bcrypt
import pytest
from structlog.testing import capture_logs

from kcore.etcd.client import Client
from kcore.ip import split_address
from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient
from kstore.command import Action, Caller, Command
from kstore.errors import BadRequest, Denied
from kstore.etcdapi import passwords
from kstore.etcdapi.core import EtcdApi
from kstore.member.verify import _dated_hash
from kstore.wire import LEVEL, FrameReader, Hello, Op, Peer, Role, cluster_id, frame, pack, unpack
from tests.lab.waiting import until
from tests.support.certificates import Authority
from tests.support.kstore.etcdapi.auth import BOTH, ask, perm
from tests.support.kstore.etcdapi.simulated import Simulated, simulated
from tests.support.kstore.levels import raised
from tests.support.kstore.tls import trusting
from tests.support.sim.kstore.store_world import PORT

Stores = Callable[..., Awaitable[Any]]


async def enable(client: Client, **users: str) -> None:
    """Add root and these users, each with the role of its name, which may write its prefix; then enable auth."""
    for name, prefix in {'root': '', **users}.items():
        await client.call('Auth/UserAdd', name=name, password=name)
        if prefix:
            await client.call('Auth/RoleAdd', name=name)
            await client.call(
                'Auth/RoleGrantPermission', **perm(name, BOTH, prefix.encode(), prefix.encode() + b'\xff')
            )
        await client.call('Auth/UserGrantRole', user=name, role=name)
    await client.call('Auth/AuthEnable')


async def login(client: Client, name: str = 'root') -> dict[bytes, bytes]:
    client.metadata = {b'token': (await client.call('Auth/Authenticate', name=name, password=name)).token.encode()}
    return client.metadata


async def test_a_token_works_at_once_at_every_member_and_after_restarts_and_joins(stores: Stores):
    store = await stores(3, bcrypt_cost=4, request_timeout_s=60)
    leader = await store.leader()
    clients = [await store.etcd(i) for i in store.addresses]
    await clients[leader - 1].call('Auth/RoleAdd', name='raises the level')
    await (await store.client(deadline_s=60)).member_add(4, store.add(4))
    await enable(clients[leader - 1], app='/app')
    token = await login(clients[leader - 1], 'app')
    for client in clients:
        client.metadata = token
        await client.call('KV/Put', key=b'/app/a')
    await store.kill(leader)
    await store.start(leader)
    again = await store.etcd(leader)
    again.metadata = token
    assert (await again.call('KV/Range', key=b'/app/a')).kvs[0].version == 3
    await store.start(4, join=True)
    joined = await store.client(endpoints=store.endpoints[3:], deadline_s=60)
    await until(joined.status, lambda status: status['auth'])
    learner = await store.etcd(4)
    learner.metadata = token
    assert (await learner.call('KV/Range', key=b'/app/a', serializable=True)).count == 1


@simulated(3)
async def test_a_member_that_has_missed_the_enabling_of_auth_lets_nobody_past_it(store: Simulated):
    behind = store.follower
    leader = store.leader()
    client = await store.etcd()
    with_token = await store.etcd(behind)
    anonymous = await store.etcd(behind)
    native = store.world.host('native').env
    reader = StoreClient([(behind.host.name, PORT)], native, deadline_s=30)
    await reader.start()
    await client.call('Auth/UserAdd', name='root', options={'no_password': True})
    await client.call('Auth/UserGrantRole', user='root', role='root')
    store.world.net.cut(leader.host.name, behind.host.name, both=False)
    await client.call('Auth/AuthEnable')
    leader.member.node.propose(Command(Action.AUTH, ['offer secret', b's']).encode(), lambda _: None)
    await until(lambda: leader.member.fsm.auth.accounts.secret)
    token = EtcdApi(leader.member, leader.host.env).callers.issue(Caller('root'))
    with_token.metadata = {b'token': token.encode()}
    assert not behind.member.fsm.auth.enabled
    forged: list[bytes] = []
    behind.member.router.submit(Op.WRITE, Command(Action.COMPACT, [1]).encode(), forged.append)
    attempts = asyncio.gather(
        with_token.call('KV/Put', key=b'a'),
        ask(with_token, 'KeepAlive', {'ID': 1}),
        anonymous.call('KV/Put', key=b'b'),
        anonymous.call('KV/Range', key=b'a'),
        reader.get(b'a'),
        reader.leases(),
        return_exceptions=True,
    )
    await asyncio.sleep(0.05)
    store.world.net.heal()
    outcomes = [type(outcome).__name__ for outcome in await attempts]
    assert outcomes == ['PutResponse', 'LeaseKeepAliveResponse', 'GrpcError', 'GrpcError', 'Denied', 'Denied']
    assert (await until(lambda: forged))[0][0] == Denied.code
    await reader.close()


@simulated(bcrypt_cost=4)
async def test_a_token_cannot_be_altered(store):
    etcd = await store.etcd()
    await enable(etcd)
    token = (await login(etcd))[b'token']
    for at in range(len(token)):
        etcd.metadata = {b'token': token[:at] + (b'A' if token[at] != ord('A') else b'B') + token[at + 1 :]}
        with pytest.raises(GrpcError, match='invalid auth token'):
            await etcd.call('KV/Range', key=b'a')


async def read_with(store, machine, token: dict[bytes, bytes]) -> None:
    etcd = await store.etcd(machine)
    etcd.metadata = token
    await etcd.call('KV/Range', key=b'a')


async def restart(store, pause_s: float = 0.0) -> None:
    for machine in store.machines:
        await store.kill(machine)
    await asyncio.sleep(pause_s)
    await store.boot()


@simulated(3, bcrypt_cost=4, auth_token_ttl_s=8)
async def test_a_token_in_use_is_valid_at_other_members_and_after_a_long_stop_and_an_idle_one_ends(store):
    here, there, _ = store.machines
    etcd = await store.etcd(here)
    await enable(etcd)
    idle = await login(etcd)
    await asyncio.sleep(1)
    token = await login(etcd)
    for _ in range(3):
        await asyncio.sleep(5)
        await read_with(store, here, token)
    await read_with(store, there, token)
    await restart(store, pause_s=20)
    await read_with(store, here, token)
    with pytest.raises(GrpcError, match='invalid auth token'):
        await read_with(store, here, idle)
    await read_with(store, there, token)
    await asyncio.sleep(10)
    for machine in store.machines:
        with pytest.raises(GrpcError, match='invalid auth token'):
            await read_with(store, machine, token)
    await restart(store)
    with pytest.raises(GrpcError, match='invalid auth token'):
        await read_with(store, here, token)


@pytest.mark.parametrize('pauses_s', [[0.4], [2.4], [3.0, 0.4], [0.4, 9.9]])
@simulated(3, bcrypt_cost=4, auth_token_ttl_s=10)
async def test_a_token_lasts_its_whole_time_at_another_member_and_at_most_a_tenth_longer(store, pauses_s):
    here, there, elsewhere = store.machines
    etcd = await store.etcd(here)
    await enable(etcd)
    token = await login(etcd)
    for pause_s in pauses_s:
        await asyncio.sleep(pause_s)
        await read_with(store, here, token)
    await asyncio.sleep(9.9)
    await read_with(store, there, token)
    await asyncio.sleep(11.1)
    with pytest.raises(GrpcError, match='invalid auth token'):
        await read_with(store, elsewhere, token)


@simulated(bcrypt_cost=4, auth_token_ttl_s=5)
async def test_a_lease_is_renewed_less_often_than_its_token_lives_until_the_password_changes(store):
    etcd = await store.etcd()
    await enable(etcd)
    token = await login(etcd)
    lease = (await etcd.call('Lease/LeaseGrant', TTL=30)).ID
    renewals = etcd.stream('Lease/LeaseKeepAlive')
    await asyncio.sleep(12)
    renewals.send(ID=lease)
    assert (await renewals.read()).TTL == 30
    await asyncio.sleep(12)
    await restart(store)
    etcd = await store.etcd()
    etcd.metadata = token
    renewals = etcd.stream('Lease/LeaseKeepAlive')
    renewals.send(ID=lease)
    assert (await renewals.read()).TTL == 30
    await etcd.call('Auth/UserChangePassword', name='root', password='other')
    renewals.send(ID=lease)
    with pytest.raises(GrpcError, match='invalid auth token'):
        await renewals.read()


async def test_a_write_is_checked_against_the_accounts_at_the_time_that_it_is_applied():
    machine = raised()
    for change in (('add user', 'root', b''), ('grant role', 'root', 'root'), ('enable',)):
        machine.do(Action.AUTH, *change)
    fsm = machine.fsm
    root = Caller('root', machine.fsm.auth.user('root').since)
    swap = Command(Action.TXN, [[[b'a', None, 2, 0, 9]], [[1, b'a']], [[3, b'a']]], client=1, caller=root).encode()
    assert fsm.failed_txn_result(swap) is not None
    before = await _dated_hash(fsm.store, fsm.auth, 1)
    machine.do(Action.AUTH, 'set password', 'root', b'new')
    assert fsm.failed_txn_result(swap) is None, 'a lost swap would show the value'
    assert machine.raw(swap) == (Denied.code, ['invalid auth token', []])
    assert machine.do(Action.PUT, b'a', b'', client=2) == (Denied.code, ['user name is empty', []])
    assert (await _dated_hash(fsm.store, fsm.auth, 1))[1] != before[1]


@simulated()
async def test_the_hash_of_a_member_covers_its_accounts_and_the_hash_of_its_keys_does_not(store: Simulated):
    client = await store.etcd()

    async def hashes() -> list[int]:
        return [(await client.call(f'Maintenance/{name}')).hash for name in ('Hash', 'HashKV')]

    before = await hashes()
    await client.call('Auth/RoleAdd', name='r')
    assert [a == b for a, b in zip(before, await hashes(), strict=True)] == [False, True]


async def test_requests_are_served_while_a_password_is_checked_and_a_flood_of_logins_is_refused(
    stores: Stores, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(passwords, 'WAITING_MAX', 1)
    store = await stores(1, bcrypt_cost=4)
    client = await store.etcd(1)
    await enable(client)
    await login(client)
    costly = base64.b64encode(b'$2a$31$' + bcrypt.hashpw(b'', bcrypt.gensalt(4))[7:]).decode()
    await client.call('Auth/UserAdd', name='slow', password='slow')
    await client.call('Auth/UserChangePassword', name='slow', hashedPassword=costly)
    with pytest.raises(GrpcError, match='authentication failed'):
        await login(client, 'slow')
    entered = threading.Event()
    go_on = threading.Event()
    monkeypatch.setattr(bcrypt, 'checkpw', lambda *_: entered.set() or go_on.wait(60))
    first = asyncio.create_task(login(client))
    await until(entered.is_set)
    await client.call('KV/Put', key=b'a')
    with pytest.raises(GrpcError, match='too many requests'):
        await login(client)
    monkeypatch.setattr(bcrypt, 'checkpw', lambda *_: True)
    await login(await store.etcd(1))
    assert not first.done()
    go_on.set()
    await first


async def test_a_certificate_names_its_user_and_the_native_protocol_is_open_to_root_alone(
    stores: Stores, tmp_path: Path
):
    authority = Authority(tmp_path)
    cert, key = authority.issue('member', 'member')
    store = await stores(1, bcrypt_cost=4, tls_cert=cert, tls_key=key, tls_ca=authority.file, root_common_names=['api'])
    tls = {name: trusting(authority, authority.issue(name, name)) for name in ('root', 'app', 'api', 'none')}
    clients = {name: await store.etcd(1, trusting(authority, authority.issue(name, name))()) for name in tls}
    native = {name: await store.client(tls=tls[name], deadline_s=60) for name in tls}
    await enable(clients['none'], app='/app')
    await clients['app'].call('KV/Put', key=b'/app/a')
    for name in ('app', 'none'):
        with pytest.raises(GrpcError, match='permission denied'):
            await clients[name].call('KV/Put', key=b'/a')
        one = native[name]
        for attempt in (
            one.get(b'/app/a'),
            one.get(b'/app/a', serializable=True),
            one.put(b'/app/a', b''),
            one.revision(),
            one.leases(),
            one.lease_ttl(1),
            one.lease_keepalive(1),
            one.usage(),
            one.content_hash(),
            one.defragment(),
            one.member_remove(1),
            anext(one.snapshot()),
            one.watch(b'/app/a', None, revision=1).__aenter__(),
        ):
            with pytest.raises(Denied, match='auth is enabled: use etcdctl'):
                await attempt
    for name in ('root', 'api'):
        await clients[name].call('KV/Put', key=b'/a')
        assert (await native[name].cas(b'/' + name.encode(), 0, b'')).succeeded
    await login(clients['root'], 'app')
    with pytest.raises(GrpcError, match='permission denied'):
        await clients['root'].call('KV/Put', key=b'/a')  # a token counts before the certificate


async def test_the_members_and_their_status_need_no_login_because_etcdctl_asks_for_them_without_one(stores: Stores):
    client = await (await stores(1, bcrypt_cost=4)).etcd(1)
    await enable(client)
    assert (await client.call('Maintenance/Status')).leader == (await client.call('Cluster/MemberList')).members[0].ID


@contextlib.asynccontextmanager
async def greeted(address: str, hello: Hello) -> Any:
    reader, writer = await asyncio.open_connection(*split_address(address))
    with contextlib.closing(writer):
        writer.write(hello.encode())
        yield reader, writer


async def test_a_client_can_neither_name_the_caller_of_its_command_nor_pose_as_a_peer(stores: Stores):
    store = await stores(2, bcrypt_cost=4, request_timeout_s=60)
    leader = await store.leader()
    address = store.addresses[leader]
    client = await store.etcd(leader)
    as_root = Command(Action.PUT, [b'forged', b''], caller=Caller('root')).encode()
    forward = frame(pack([Peer.FORWARD, [[1 << 40, Op.WRITE, as_root, None]]]))
    peer = Hello(Role.PEER, cluster_id('kubeling'), 3 - leader, level=LEVEL, proof=b'guessed')
    async with greeted(address, Hello(Role.CLIENT, 0, 0)) as (reader, writer):
        await client.call('Auth/RoleAdd', name='any')
        writer.write(frame(pack([1, Op.WRITE, as_root])))
        frames = FrameReader()
        answers = []
        while len(answers) < 2:
            answers += frames.feed(await reader.read(4096))
        assert unpack(answers[1])[:2] == [1, BadRequest.code]
    with capture_logs() as logs:
        async with contextlib.AsyncExitStack() as stack:
            links = [await stack.enter_async_context(greeted(address, peer))]
            await links[0][0].read(1)
            await enable(client)
            newcomer = Hello(Role.PEER, peer.cluster, 9, store.add(9), LEVEL)
            links += [await stack.enter_async_context(greeted(address, hello)) for hello in (peer, newcomer)]
            for _, writer in links:
                writer.write(forward)
            for reader, _ in links:
                with contextlib.suppress(ConnectionResetError):
                    await reader.read()
    reasons = [line['err'] for line in logs if line['event'] == 'connection refused']
    assert [sum(text in reason for reason in reasons) for text in ('it is not the member at', 'names member 9')] == [
        2,
        1,
    ]
    await login(client)
    assert (await client.call('KV/Range', key=b'forged')).count == 0


@simulated(bcrypt_cost=4)
async def test_an_unknown_user_and_a_wrong_password_get_the_same_refusal(store: Simulated):
    etcd = await store.etcd()
    await enable(etcd)
    for name, password in (('nobody', 'root'), ('root', 'wrong'), ('root', '')):
        with pytest.raises(GrpcError, match='authentication failed, invalid user ID or password'):
            await etcd.call('Auth/Authenticate', name=name, password=password)
    assert await login(etcd)


@simulated(bcrypt_cost=4)
async def test_a_user_without_a_password_is_not_let_in_by_an_empty_one_and_a_change_has_a_header(store: Simulated):
    etcd = await store.etcd()
    await etcd.call('Auth/UserAdd', name='by certificate', options={'no_password': True})
    await enable(etcd)
    with pytest.raises(GrpcError, match='no password'):
        await etcd.call('Auth/Authenticate', name='by certificate', password='')
    await login(etcd)
    assert (await etcd.call('Auth/UserChangePassword', name='root', password='new')).header.revision == 1
