"""Whom the peer port of a member with etcd's flags accepts, shown by handshakes in memory."""

import contextlib
import ssl

import pytest

from kcore.env import Env
from kstore.standalone import certificates, sources
from kstore.standalone.flags import EtcdFlags
from tests.support.certificates import Authority


def handshake(server: ssl.SSLContext, client: ssl.SSLContext) -> dict:
    """The client's certificate as the server has verified it. Raises SSLError."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    ends = [client.wrap_bio(down, up, server_hostname='localhost'), server.wrap_bio(up, down, server_side=True)]
    for end in ends * 3:
        with contextlib.suppress(ssl.SSLWantReadError):
            end.do_handshake()
    return ends[1].getpeercert()


def test_peers_with_certificates_accept_only_those_of_their_authority(tmp_path):
    def contexts(name, *more):
        argv = [f'--data-dir={tmp_path / name}', '--listen-peer-urls=https://127.0.0.1:2380', *more]
        argv.append('--initial-advertise-peer-urls=https://127.0.0.1:2380')
        server, client = certificates.for_peers(EtcdFlags.model_validate(sources.collect(argv, {}, env.disk)), env)
        return server, client()

    env = Env.real()
    cert, key = Authority(tmp_path).issue('peer', 'member')
    files = f'--peer-cert-file={cert}', f'--peer-key-file={key}', f'--peer-trusted-ca-file={tmp_path}/ca.crt'
    server, client = contexts('given', *files)
    own_server, own_client = contexts('own', '--peer-auto-tls')
    assert (('commonName', 'member'),) in handshake(server, client)['subject']
    assert handshake(own_server, own_client) is None
    for pair in ((server, own_client), (own_server, client)):
        with pytest.raises(ssl.SSLError):
            handshake(*pair)
