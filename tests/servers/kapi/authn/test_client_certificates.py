"""Client certificates: which CA they belong to, and whom they name."""

import asyncio
import socket
import ssl

import aiohttp
import pytest
from cryptography import x509

from tests.support.certificates import IS_CA, Authority, certificate, new_key, pem, subject_of
from tests.support.kapi.fixtures import Api
from tests.support.kapi.logins import bearer, who

UID = x509.NameAttribute(x509.ObjectIdentifier('1.3.6.1.4.1.57683.2'), '7')
FRANK = {'X-Remote-User': 'frank', 'X-Remote-Group': ''}
AUTHENTICATED = ['system:authenticated']


@pytest.fixture
def below(authority, tmp_path):
    """Make a client's TLS context with a certificate below an intermediate of a CA, which is saved as middle.crt."""

    def context(ca, subject):
        middle_key = new_key()
        key = new_key()
        middle = certificate(subject_of('middle'), middle_key, issuer=ca.name, signer=ca.key, critical=[IS_CA])
        leaf = certificate(subject, key, issuer=middle.subject, signer=middle_key)
        (tmp_path / 'middle.crt').write_bytes(pem(middle))
        (tmp_path / 'client.crt').write_bytes(pem(leaf) + pem(middle))
        (tmp_path / 'client.key').write_bytes(pem(key))
        tls = ssl.create_default_context(cafile=authority.file)
        tls.load_cert_chain(tmp_path / 'client.crt', tmp_path / 'client.key')
        return tls

    return context


async def seen(world, tls, **headers):
    async with aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls)) as session:
        return await who(Api(world.base, session), **headers)


async def test_an_intermediate_has_the_role_of_its_ca(serve, authority, below, tmp_path):
    proxies = Authority(tmp_path, 'proxies')
    ada = subject_of('ada', 'system:masters')
    (tmp_path / 'tokens.csv').write_text('abc,carol,1')
    async with serve(requestheader_client_ca_file=proxies.file, token_auth_file=tmp_path / 'tokens.csv') as world:
        assert await seen(world, below(proxies, ada)) == 401
        assert await seen(world, below(proxies, ada), **FRANK) == {'username': 'frank', 'groups': AUTHENTICATED}
        assert (await seen(world, below(proxies, ada), **bearer('abc')))['username'] == 'carol'
        assert (await seen(world, below(authority, ada), **FRANK))['username'] == 'ada'
        assert await seen(world, below(authority, x509.Name([UID]))) == 401


async def test_a_ca_file_may_hold_only_an_intermediate(serve, below, tmp_path):
    tls = below(Authority(tmp_path, 'root'), subject_of('proxy'))
    async with serve(requestheader_client_ca_file=tmp_path / 'middle.crt') as world:
        assert (await seen(world, tls, **FRANK))['username'] == 'frank'


async def test_users_and_named_proxies_may_share_a_ca(serve, authority):
    async with serve(requestheader_client_ca_file=authority.file, requestheader_allowed_names=('proxy',)) as world:
        assert (await who(await world.user('proxy'), **FRANK))['username'] == 'frank'
        assert (await who(await world.user('ada'), **FRANK))['username'] == 'ada'


async def test_a_subject_gives_one_uid_and_no_contradictory_groups(world, authority, below):
    assert (await seen(world, below(authority, x509.Name([*subject_of('ada'), UID]))))['uid'] == '7'
    assert await seen(world, below(authority, x509.Name([*subject_of('ada'), UID, UID]))) == 401
    for name, *groups in (['ada', *AUTHENTICATED], ['ada', 'system:unauthenticated'], ['system:anonymous']):
        found = await seen(world, below(authority, subject_of(name, 'system:masters', *groups)))
        assert found['groups'] == ['system:masters', *groups]


async def test_a_resumed_session_keeps_its_user(serve, authority, below, tmp_path):
    tls = below(authority, subject_of('ada'))
    tls.maximum_version = ssl.TLSVersion.TLSv1_2

    def ask_twice(port):
        def connect(session):
            plain = socket.create_connection(('127.0.0.1', port))
            return tls.wrap_socket(plain, server_hostname='localhost', session=session)

        def ask(connection):
            connection.sendall(b'GET /api HTTP/1.1\r\nHost: localhost\r\n\r\n')
            return connection.recv(12)

        with connect(None) as first:
            assert ask(first) == b'HTTP/1.1 200'
            with connect(first.session) as second:
                assert second.session_reused
                assert ask(second) == b'HTTP/1.1 200'

    async with serve(requestheader_client_ca_file=Authority(tmp_path, 'proxies').file) as world:
        await asyncio.to_thread(ask_twice, int(world.base.rpartition(':')[2]))
