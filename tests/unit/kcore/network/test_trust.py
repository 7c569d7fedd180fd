"""Certificates that Go accepts are accepted, and no others."""

import ssl
from datetime import UTC, datetime

import aiohttp
import pytest
from aiohttp import web
from cryptography import x509

from kcore.env import Env
from kcore.network import http
from kcore.network.trust import foreign_client
from tests.support.certificates import DAY, IS_CA, certificate, new_key, pem
from tests.support.wire import server

pytestmark = pytest.mark.both_loops

CA_KEY, KEY, OTHER_KEY = (new_key() for _ in range(3))
HOST = x509.SubjectAlternativeName([x509.DNSName('hook.test')])
CLIENTS_ONLY = x509.ExtendedKeyUsage([x509.ExtendedKeyUsageOID.CLIENT_AUTH])


def bare(key, *, extensions, subject='', issuer='', signer=CA_KEY, days=1) -> bytes:
    """A certificate without key identifiers and key usage."""
    now = datetime.now(UTC)
    name = x509.Name.from_rfc4514_string
    period = {'start': now - 9 * DAY, 'end': now + days * DAY}
    return pem(certificate(name(subject), key, issuer=name(issuer), signer=signer, extensions=extensions, **period))


async def call(tmp_path, authority, leaf) -> list[bytes]:
    """What the server received of two requests on two connections."""
    received = []

    async def handle(request):
        received.append(await request.read())
        return web.Response()

    (tmp_path / 'server.key').write_bytes(bare(KEY, **{'extensions': [HOST], **leaf}) + pem(KEY))
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / 'server.key')
    trusting = foreign_client('# Autorité\n' + bare(CA_KEY, **{'extensions': [IS_CA], **authority}).decode())
    async with server(handle, tls) as port, http.session(Env.real(), idle_s=0) as session:
        for body in (b'one', b'two'):
            async with session.post(f'https://127.0.0.1:{port}', data=body, ssl=trusting, server_hostname='hook.test'):
                pass
    return received


ACCEPTED = {
    'plain openssl': ({'subject': 'CN=ca', 'issuer': 'CN=ca'}, {'subject': 'CN=hook', 'issuer': 'CN=ca'}),
    'intermediate as root': ({'subject': 'CN=ca', 'issuer': 'CN=up'}, {'subject': 'CN=hook', 'issuer': 'CN=ca'}),
    'no subjects': ({}, {}),
    'no subjects, but the authority names an issuer': ({'issuer': 'CN=Ephemeral CA'}, {}),
    'one subject for both': ({'subject': 'CN=x', 'issuer': 'CN=x'}, {'subject': 'CN=x', 'issuer': 'CN=x'}),
}
REFUSED = {
    'other signer': ({}, {'signer': OTHER_KEY}),
    'self-signed': ({}, {'signer': KEY}),
    'expired': ({}, {'days': -1}),
    'other host': ({}, {'extensions': [x509.SubjectAlternativeName([x509.DNSName('other.test')])]}),
    'for clients': ({}, {'extensions': [HOST, CLIENTS_ONLY]}),
    'expired authority': ({'days': -1}, {}),
    'authority for clients': ({'extensions': [IS_CA, CLIENTS_ONLY]}, {}),
    'authority for other names': ({'extensions': [IS_CA, x509.NameConstraints([x509.DNSName('x.test')], None)]}, {}),
    'no authority': ({'extensions': [HOST]}, {}),
}


@pytest.mark.parametrize('case', ACCEPTED)
async def test_certificates_that_go_accepts_are_accepted(tmp_path, case):
    assert await call(tmp_path, *ACCEPTED[case]) == [b'one', b'two']


@pytest.mark.parametrize('case', REFUSED)
async def test_a_certificate_without_a_subject_is_still_verified(tmp_path, case):
    with pytest.raises(aiohttp.ClientConnectorCertificateError):
        await call(tmp_path, *REFUSED[case])


async def test_a_common_name_is_no_host_name(tmp_path):
    leaf = {'subject': 'CN=hook.test', 'issuer': 'CN=ca', 'extensions': []}
    with pytest.raises(aiohttp.ClientConnectorCertificateError, match='has no subjectAltName'):
        await call(tmp_path, {'subject': 'CN=ca', 'issuer': 'CN=ca'}, leaf)


@pytest.mark.needs('linux')
def test_a_process_that_is_killed_while_it_loads_its_key_leaves_no_file(tmp_path, monkeypatch):
    load = ssl.SSLContext.load_cert_chain
    files_during_the_load = []

    def list_and_load(context, path):
        files_during_the_load.append(list(tmp_path.iterdir()))
        load(context, path)

    monkeypatch.setattr('tempfile.tempdir', str(tmp_path))
    monkeypatch.setattr(ssl.SSLContext, 'load_cert_chain', list_and_load)
    foreign_client(pair=(bare(KEY, extensions=[HOST]), pem(KEY)), insecure=True)
    assert files_during_the_load == [[]]
