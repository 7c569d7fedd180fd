"""Members with etcd's flags: founding, joining and leaving through etcd's API, their ports, and their directories."""

import asyncio
import gzip
import shutil
import ssl
from collections.abc import Awaitable
from pathlib import Path
from typing import Any

import pytest

from kcore import protobuf
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.network.grpc.status import GrpcError
from kstore import datadir, server
from kstore.client import StoreClient
from kstore.config import StoreConfig
from kstore.errors import BadRequest, Refused
from kstore.ops import backup
from kstore.standalone import identity, presence
from kstore.wire import LEVEL, Hello, Role
from tests.lab.waiting import until
from tests.support.certificates import Authority
from tests.support.kstore.standalone.members import Members

EXISTING = '--initial-cluster-state=existing'


async def refusal(call: Awaitable[Any]) -> str:
    with pytest.raises(GrpcError) as raised:
        await call
    return str(raised.value).removeprefix('etcdserver: ')


async def reply(members: Members, name: str, kind: str, request: bytes) -> bytes:
    """All that a port sends before it closes the connection."""
    reader, writer = await asyncio.open_connection('127.0.0.1', members.ports[name, kind])
    writer.write(request)
    try:
        return await reader.read()
    finally:
        writer.close()


async def test_a_cluster_grows_by_a_voter_and_a_learner_and_loses_its_leader(members: Members, monkeypatch):
    monkeypatch.setattr(presence, 'REMOVED_CHECK_S', 0.1)
    await members.start('a')
    a = await members.client('a')
    added = (await a.call('Cluster/MemberAdd', peerURLs=[members.url('b', 'peer')])).member
    await a.call('KV/Put', key=b'k', value=b'written while the second voter is absent')
    assert (await members.listed('a'))[''] == added
    await members.start('b', members.cluster(*'ab'), EXISTING)
    b = await members.client('b')
    assert (await b.call('KV/Range', key=b'k')).count == 1

    learner = (await b.call('Cluster/MemberAdd', peerURLs=[members.url('c', 'peer')], isLearner=True)).member.ID
    assert 'too many learner' in await refusal(a.call('Cluster/MemberAdd', peerURLs=['http://d:1'], isLearner=True))
    assert 'in sync with leader' in await refusal(a.call('Cluster/MemberPromote', ID=learner))
    assert await refusal(a.call('Maintenance/MoveLeader', targetID=learner)) == 'bad leader transferee'
    assert await refusal(b.call('Maintenance/MoveLeader', targetID=added.ID)) == 'not leader'
    await members.start('c', members.cluster(*'abc'), EXISTING)
    assert (await (await members.client('c')).call('Maintenance/Status')).isLearner
    await b.call('Cluster/MemberPromote', ID=learner)
    listed = await members.listed('b')
    assert {name: (m.peerURLs, m.clientURLs, m.isLearner) for name, m in listed.items()} == {
        name: ([members.url(name, 'peer')], [members.url(name)], False) for name in 'abc'
    }

    left = await a.call('Cluster/MemberRemove', ID=listed['a'].ID)
    assert {member.name for member in left.members} == {'b', 'c'}
    await members.tasks.pop('a')
    await b.call('KV/Put', key=b'k')


async def test_the_leader_is_not_removed_while_the_others_would_have_no_majority(members: Members):
    await asyncio.gather(*(members.start(name, members.cluster(*'abc')) for name in 'ab'))
    client = await members.client('a')
    leader = (await client.call('Maintenance/Status')).leader
    assert await refusal(client.call('Cluster/MemberRemove', ID=leader)) == 'unhealthy cluster'
    assert (await client.call('Maintenance/Status')).leader == leader
    assert len(await members.listed('a')) == 3


async def test_wrong_changes_of_members_get_the_errors_of_etcd(members: Members):
    await members.start('a')
    a = await members.client('a')
    own = (await members.listed('a'))['a']
    cases = [
        ('Add', {}, 'given member URLs are invalid'),
        ('Add', {'peerURLs': ['127.0.0.1:1']}, 'given member URLs are invalid'),
        ('Add', {'peerURLs': [f'http://{"x" * 64}:1']}, 'given member URLs are invalid'),
        ('Add', {'peerURLs': own.peerURLs}, 'Peer URLs already exists'),
        ('Promote', {'ID': own.ID}, 'can only promote a learner member'),
        ('Update', {'ID': 1 << 63, 'peerURLs': ['http://127.0.0.1:1']}, 'member not found'),
        ('Remove', {'ID': 0}, 'member not found'),
        ('Remove', {'ID': own.ID}, 're-configuration failed due to not enough started members'),
    ]
    for verb, request, said in cases:
        assert await refusal(a.call(f'Cluster/Member{verb}', **request)) == said


async def test_a_member_moves_to_another_peer_url_and_one_that_lost_its_data_is_refused(members: Members, monkeypatch):
    await asyncio.gather(*(members.start(name, members.cluster(*'abc')) for name in 'ab'))
    assert set(await members.listed('a')) == {'a', 'b', ''}
    first_list = members.cluster(*'abc')
    await members.start('c', first_list)
    moved = (await members.listed('c'))['c'].ID
    del members.ports['c', 'peer']
    await (await members.client('a')).call('Cluster/MemberUpdate', ID=moved, peerURLs=[members.url('c', 'peer')])
    await members.stop('c')
    await members.start('c', first_list)
    assert (await members.listed('c'))['c'].peerURLs == [members.url('c', 'peer')]

    await members.stop('c')
    monkeypatch.setattr(identity, 'ASK_S', 30.0)
    with pytest.raises(BadSetting, match='holds the data of member c, not of d'):
        await members.start('d', f'--data-dir={members.directory / "c"}')
    shutil.rmtree(members.directory / 'c')
    with pytest.raises(BadSetting, match='has run before, but its data directory is empty'):
        await members.start('c', members.cluster(*'abc'), EXISTING)
    await members.stop('b')
    shutil.rmtree(members.directory / 'b')
    with pytest.raises(BadSetting, match='has run before, but its data directory is empty'):
        await members.start('b', first_list)
    monkeypatch.setattr(identity, 'JOIN_ROUNDS', 1)
    with pytest.raises(BadSetting, match='run `etcdctl member add` first'):
        await members.start('e', members.cluster(*'ae'), EXISTING)

    await members.stop('a')
    await members.start('a', '--force-new-cluster')
    assert set(await members.listed('a')) == {'a'}


async def test_a_member_goes_on_alone_after_each_of_two_disasters(members: Members):
    await members.start('a')
    for lost in 'bc':
        a = await members.client('a')
        await a.call('KV/Put', key=lost.encode())
        await a.call('Cluster/MemberAdd', peerURLs=[members.url(lost, 'peer')])
        await members.start(lost, members.cluster('a', lost), EXISTING)
        await members.stop(lost)
        await members.stop('a')
        await members.start('a', '--force-new-cluster')
        assert set(await members.listed('a')) == {'a'}
    a = await members.client('a')
    assert [kv.key for kv in (await a.call('KV/Range', key=b'a', range_end=b'z')).kvs] == [b'b', b'c']


async def test_the_client_port_takes_no_peer_and_the_peer_port_no_client(members: Members, env: Env):
    await members.start('a', '--enable-pprof')
    a = await members.client('a')
    peer = (await a.call('Cluster/MemberAdd', peerURLs=[members.url('b', 'peer')])).member.ID
    assert await reply(members, 'a', 'client', Hello(Role.PEER, 0, peer, level=LEVEL).encode()) == b''
    request = b'GET /debug/pprof/profile?seconds=0 HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n'
    assert await reply(members, 'a', 'peer', request) == b''
    profile = gzip.decompress((await reply(members, 'a', 'client', request)).partition(b'\r\n\r\n')[2])
    assert [text for number, _, text in protobuf.fields(profile) if number == 6][:3] == [b'', b'cpu', b'nanoseconds']
    async with StoreClient([('127.0.0.1', members.ports['a', 'peer'])], env, follow_leader=False) as client:
        with pytest.raises(BadRequest, match='this is a peer URL'):
            await client.get(b'k')


async def test_clients_and_peers_have_their_own_authorities(members: Members, tmp_path: Path):
    clients = Authority(tmp_path, 'clients')
    peers = Authority(tmp_path, 'peers')
    flags = []
    for side, authority in (('', clients), ('peer-', peers)):
        cert, key = authority.issue(f'{side}member', 'member')
        flags += [f'--{side}cert-file={cert}', f'--{side}key-file={key}', f'--{side}trusted-ca-file={authority.file}']
    members.scheme = 'https'
    await members.found('ab', *flags)
    context = ssl.create_default_context(cafile=clients.file)
    context.load_cert_chain(*peers.issue('peer-member', 'member'))
    with pytest.raises((OSError, GrpcError)):
        await members.client('a', context)
    context.load_cert_chain(*clients.issue('user', 'user'))
    await (await members.client('b', context)).call('KV/Put', key=b'k')


async def test_members_make_their_own_certificates(members: Members):
    members.scheme = 'https'
    await members.found('ab', '--auto-tls', '--peer-auto-tls')
    context = ssl.create_default_context(cafile=members.directory / 'a' / 'fixtures' / 'client' / 'cert.pem')
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    await (await members.client('a', context)).call('KV/Put', key=b'k')


async def test_history_is_compacted_as_the_flags_say(members: Members):
    await members.start('a', '--auto-compaction-retention=1s')
    a = await members.client('a')
    for _ in range(2):
        await a.call('KV/Put', key=b'k')
    await until(lambda: a.call('Maintenance/HashKV'), lambda found: found.compact_revision == 3, every_s=0.2)


@pytest.mark.parametrize('folder', ['', 'member', 'member/snap', 'member/wal'])
async def test_a_directory_of_etcd_is_refused_and_left_alone(members: Members, env: Env, tmp_path: Path, folder: str):
    theirs = tmp_path / 'default.etcd'
    for file in ('member/snap/db', 'member/wal/0000000000000000-0000000000000000.wal'):
        (theirs / file).parent.mkdir(parents=True)
        (theirs / file).write_text('data')
    before = sorted(theirs.rglob('*'))
    with pytest.raises(BadSetting, match='holds the data of etcd'):
        await members.start('a', f'--data-dir={theirs / folder}')
    with pytest.raises(Refused, match='holds the data of etcd'):
        await server.run(StoreConfig(data_dir=theirs / folder), env, lambda: None)
    with pytest.raises(Refused, match='holds the data of etcd'):
        await backup.recover(theirs / folder, 1, '127.0.0.1:1', env)
    assert sorted(theirs.rglob('*')) == before


async def test_a_directory_is_opened_only_with_the_kind_of_flags_that_made_it(members: Members, env: Env):
    await members.start('a')
    with pytest.raises(BadSetting, match='is in use'):
        await members.start('b', f'--data-dir={members.directory / "a"}')
    with pytest.raises(BadSetting, match='Address already in use'):
        await members.start('b', f'--listen-client-urls={members.url("a")}')
    assert not (members.directory / 'b' / datadir.IDENTITY_FILE).exists()
    await members.stop('a')
    with pytest.raises(Refused, match="was made with etcd's flags"):
        await server.run(StoreConfig(data_dir=members.directory / 'a'), env, lambda: None)
    file = members.directory / 'a' / datadir.IDENTITY_FILE
    file.write_bytes(file.read_bytes().replace(b'"a"', b'"b"'))
    with pytest.raises(server.Unusable, match='is damaged'):
        await members.start('a')
    file.unlink()
    with pytest.raises(BadSetting, match='holds a store but no'):
        await members.start('a')
