"""Whom a client certificate names, after a TLS handshake in memory."""

import contextlib
import ssl

import pytest
from cryptography import x509

from kapi.app import tls_context
from kapi.authn.x509 import UID, Certificates
from kapi.errors import Unauthorized
from kcore.meta.times import format_time
from tests.support.certificates import IS_CA, Authority, certificate, new_key, pem, subject_of
from tests.support.kapi.authenticators import http_request, settings
from tests.support.kapi.cached import store

FRANK = {'X-Remote-User': 'frank'}
ADA = subject_of('ada')
NO_NAME = x509.Name([x509.NameAttribute(x509.NameOID.ORGANIZATION_NAME, 'dev')])
EMPTY_UID = x509.NameAttribute(UID, '')
REFUSED = 401


class Server:
    """The TLS context and the authenticator of an API server."""

    def __init__(self, config, env, cache):
        self._context = tls_context(config, env)
        self.certificates = Certificates(config, env, cache, lambda _seconds: None)

    def connect(self, client, session=None):
        """Make a handshake. Returns the client's end and the server's."""
        up = ssl.MemoryBIO()
        down = ssl.MemoryBIO()
        ends = client.wrap_bio(down, up, session=session), self._context.wrap_bio(up, down, server_side=True)
        for end in ends * 2:
            with contextlib.suppress(ssl.SSLWantReadError):  # the other end has the next message
                end.do_handshake()
        for end in ends:
            end.do_handshake()
        return ends

    def name_at(self, connection, headers=()):
        """The user's name, REFUSED, or None for a request that may go on as anonymous."""
        try:
            user = self.certificates.user_of(http_request(headers, connection[1]))
        except Unauthorized:
            return REFUSED
        return user.name if user else None


@pytest.fixture
def start(authority, env, cache):
    def server(proxy_ca=None):
        cert, key = authority.issue('server', 'kubernetes')
        config = settings(tls_cert=cert, tls_key=key, client_ca=authority.file, requestheader_client_ca_file=proxy_ca)
        return Server(config, env, cache)

    return server


@pytest.fixture
def proxies(tmp_path):
    return Authority(tmp_path, 'proxies')


@pytest.fixture
def client(tmp_path):
    """Make the TLS context of a client of TLS 1.2, which can resume sessions. Its chain is saved as client.crt."""

    def context(ca, subject, *, has_intermediate=False):
        issuer = ca.name
        signer = ca.key
        chain = b''
        if has_intermediate:
            issuer = subject_of('middle')
            signer = new_key()
            chain = pem(certificate(issuer, signer, issuer=ca.name, signer=ca.key, critical=[IS_CA]))
        key = new_key()
        leaf = certificate(subject, key, issuer=issuer, signer=signer)
        (tmp_path / 'client.crt').write_bytes(pem(leaf) + chain)
        (tmp_path / 'client.key').write_bytes(pem(key))
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        tls.check_hostname = False
        tls.verify_mode = ssl.CERT_NONE
        tls.maximum_version = ssl.TLSVersion.TLSv1_2
        tls.load_cert_chain(tmp_path / 'client.crt', tmp_path / 'client.key')
        return tls

    return context


async def test_a_request_whose_connection_has_closed_has_no_user(start):
    request = http_request()
    request.transport = None
    assert start().certificates.user_of(request) is None


async def test_a_subject_without_a_name_is_anonymous_and_one_with_an_empty_uid_is_refused(start, client, authority):
    server = start()
    for subject, expected in (
        (ADA, 'ada'),
        (x509.Name([*ADA, EMPTY_UID]), REFUSED),
        (NO_NAME, None),
        (x509.Name([*NO_NAME, EMPTY_UID]), None),
    ):
        assert server.name_at(server.connect(client(authority, subject)), FRANK) == expected, subject


async def test_a_nameless_proxy_of_a_shared_ca_that_names_nobody_is_anonymous(start, client, authority):
    server = start(authority.file)
    connection = server.connect(client(authority, NO_NAME))
    assert server.name_at(connection, FRANK) == 'frank'
    assert server.name_at(connection) is None


async def test_the_ca_file_of_proxies_may_hold_just_the_proxys_own_certificate(start, client, proxies, tmp_path):
    proxy = client(proxies, subject_of('proxy'))
    server = start(tmp_path / 'client.crt')
    assert server.name_at(server.connect(proxy), FRANK) == 'frank'


async def test_a_proxy_is_served_after_the_removal_of_a_machine(start, client, proxies, cache, env):
    revoked = {'metadata': {'name': 'kubeling-revoked'}, 'data': {'node.oak': format_time(env.clock.wall())}}
    await store(cache, 'configmaps/kube-system/kubeling-revoked', revoked)
    await cache.fresh()
    server = start(proxies.file)
    assert server.name_at(server.connect(client(proxies, subject_of('proxy'))), FRANK) == 'frank'


async def test_a_resumed_session_keeps_its_user_until_newer_chains_displace_it_and_is_then_refused(
    start, client, authority, proxies, monkeypatch
):
    monkeypatch.setattr('kapi.authn.x509.PEERS_MAX', 2)
    server = start(proxies.file)
    ada = client(authority, ADA, has_intermediate=True)
    first = server.connect(ada)
    assert server.name_at(first) == 'ada'
    for has_intermediate, expected in ((True, 'ada'), (False, 'ada'), (True, REFUSED)):
        other = client(authority, subject_of('bob'), has_intermediate=has_intermediate)
        assert server.name_at(server.connect(other)) == 'bob'
        resumed = server.connect(ada, first[0].session)
        assert resumed[0].session_reused
        assert server.name_at(resumed) == expected
        with contextlib.suppress(ssl.SSLWantReadError):
            resumed[1].unwrap()  # OpenSSL forgets the session of a connection that ends without this
