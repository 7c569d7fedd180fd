"""A real member keeps descriptors from its clients."""

import asyncio
import contextlib
import resource
import socket
import subprocess
import sys

import pytest

from kstore.client import StoreClient
from kstore.wire import Hello, Role
from tests.lab.waiting import until
from tests.support.paths import ROOT
from tests.support.ports import free_port

SMALL_SEGMENTS = """
import runpy
from kstore.replication.wal import Wal
Wal.__init__.__kwdefaults__['segment_bytes'] = 1 << 20
runpy.run_module('kstore', run_name='__main__')
"""


class RealMember:
    def __init__(self, process, port, wal, client):
        self.process, self.port, self.wal, self.client = process, port, wal, client

    def limit(self, files):
        hard = resource.prlimit(self.process.pid, resource.RLIMIT_NOFILE)[1]
        resource.prlimit(self.process.pid, resource.RLIMIT_NOFILE, (files, hard))

    def greet(self, stack, first=Hello(Role.CLIENT, 0, 0).encode()):  # noqa: B008
        """Open a connection, and return it with the first bytes of the answer."""
        connection = stack.enter_context(socket.create_connection(('127.0.0.1', self.port), timeout=60))
        with contextlib.suppress(ConnectionError):
            connection.sendall(first)
            return connection, connection.recv(4096)
        return connection, b''

    async def new_segments(self):
        before = set(self.wal.iterdir())
        for _ in range(4):
            await self.client.put(b'a', b'x' * 900_000)
        return len(set(self.wal.iterdir()) - before)


@pytest.fixture
async def member(env, tmp_path):
    port = free_port()
    argv = [sys.executable, '-c', SMALL_SEGMENTS, '--data-dir', str(tmp_path), '--listen', f'127.0.0.1:{port}']
    with subprocess.Popen(argv, cwd=ROOT) as process:
        client = StoreClient([('127.0.0.1', port)], env)
        try:
            await client.start()
            await until(client.status, lambda status: status['leader'])
            yield RealMember(process, port, tmp_path / 'wal', client)
        finally:
            await client.close()
            process.kill()


async def test_clients_beyond_the_limit_are_told_so_and_the_log_goes_on(member):
    member.limit(128)
    with contextlib.ExitStack() as stack:
        answers = [member.greet(stack)[1] for _ in range(150)]
        assert b'limit of open files' not in answers[0]
        assert b'limit of open files' in answers[-1]
        assert member.greet(stack, b'GET /health HTTP/1.1\r\n\r\n')[1].startswith(b'HTTP/1.1 503')
        assert await member.new_segments() > 0
    with contextlib.ExitStack() as stack:
        await until(lambda: member.greet(stack)[1], lambda answer: answer == answers[0])


async def test_a_lowered_limit_sheds_the_clients_above_it(member):
    with contextlib.ExitStack() as stack:
        last, _ = [member.greet(stack) for _ in range(150)][-1]
        member.limit(128)
        await member.client.put(b'a', b'')
        assert await asyncio.to_thread(last.recv, 1) == b''
        assert await member.new_segments() > 0
