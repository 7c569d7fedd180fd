"""Servers raise their limit of open files, and keep a part of it from clients. Each test has a process of its own."""

import contextlib
import re
import socket
import subprocess
import sys
from datetime import UTC, datetime
from subprocess import PIPE

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.lab.waiting import until_sync

PROGRAM = """
import asyncio, contextlib, resource, socket, ssl, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 200))
from kcore import process
from kcore.settings import Config
from kcore.env import Env, openfiles

async def report(config=None, env=None, ready=None):
    print(resource.getrlimit(resource.RLIMIT_NOFILE), flush=True)

async def listen():
    await Env.real().net.listen(asyncio.Protocol, '127.0.0.1', 0)
    await report()

async def bind():
    await Env.real().net.bind('127.0.0.1', 0)
    await report()

async def cluster():
    from kubeling.testing import Cluster
    async with Cluster(nodes=0, controllers=()):
        await report()

async def forward():
    from types import SimpleNamespace
    from kctl.verbs.port_forward import _listen
    await _listen(None, SimpleNamespace(local=0, remote=80), '127.0.0.1')
    await report()

async def relay():
    from kubeling.cluster.container.relay import listen
    await listen([], None)
    await report()

async def greet(config, env, ready):
    # For each line of input, this counts the files that can still be opened.
    class Greeter(asyncio.Protocol):
        def connection_made(self, transport):
            transport.write(b'c' if openfiles.may_serve_client(transport) else b'p')

    tls = None
    if sys.argv[1:]:
        tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
        tls.load_cert_chain(sys.argv[1])
    print((await env.net.listen(Greeter, '127.0.0.1', 0, tls=tls)).address[1], flush=True)
    while await asyncio.to_thread(sys.stdin.readline):
        with contextlib.ExitStack() as stack, contextlib.suppress(OSError):
            for free in range(200):
                stack.enter_context(open('/dev/null'))
        print(free, openfiles.may_open_for_client(), flush=True)
"""


def run(statement: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([sys.executable, '-c', PROGRAM + statement], capture_output=True, text=True, check=False)


@pytest.mark.parametrize(
    'statement',
    [
        'process.main("test", report, Config())',
        *(f'asyncio.run({name}())' for name in ('listen', 'bind', 'cluster', 'forward', 'relay')),
    ],
)
def test_a_component_and_any_process_that_listens_raise_their_limit(statement: str):
    done = run(statement)
    assert '(200, 200)' in done.stdout, done


@contextlib.contextmanager
def greeter(*arguments: str):
    command = [sys.executable, '-c', PROGRAM + 'process.main("test", greet, Config())', *arguments]
    with subprocess.Popen(command, stdin=PIPE, stdout=PIPE, stderr=PIPE, text=True) as server:
        yield server, ('127.0.0.1', int(server.stdout.readline()))


def free_files(server) -> tuple[int, bool]:
    print(file=server.stdin, flush=True)
    free, may_open = server.stdout.readline().split()
    return int(free), may_open == 'True'


def test_clients_are_shed_before_peers_and_both_before_own_files_and_the_server_recovers():
    with greeter() as (server, address):
        assert free_files(server)[1]
        clients = [socket.create_connection(address, timeout=60) for _ in range(220)]
        greetings = b''.join(client.recv(1) or b'-' for client in clients)
        assert re.fullmatch(rb'c{120,}p{25}-+', greetings), greetings
        assert free_files(server) == (25, False)
        for client in clients:
            client.close()
        while not free_files(server)[1]:
            pass
        with socket.create_connection(address, timeout=60) as client:
            assert client.recv(1) == b'c'
        server.stdin.close()
        assert server.stderr.read().count('open files are running out') in (1, 2), 'once, unless a period began'


def test_clients_that_never_finish_a_tls_handshake_leave_the_reserve_too(tmp_path):
    key = ec.generate_private_key(ec.SECP256R1())
    name, now = x509.Name([]), datetime.now(UTC)
    certificate = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now).sign(key, SHA256())
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    (tmp_path / 'tls.pem').write_bytes(secret + certificate.public_bytes(Encoding.PEM))
    with greeter(str(tmp_path / 'tls.pem')) as (server, address), contextlib.ExitStack() as stack:
        (tmp_path / 'tls.pem').unlink()
        clients = [stack.enter_context(socket.create_connection(address, timeout=30)) for _ in range(220)]
        assert clients[-1].recv(1) == b''
        assert free_files(server)[0] >= 25
        until_sync(lambda: free_files(server), lambda found: found == (50, False), within_s=30)
