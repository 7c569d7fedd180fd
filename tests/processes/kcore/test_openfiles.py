"""Servers raise their limit of open files, and say when it is used up. Each test has a process with low limits."""

from __future__ import annotations

import subprocess
import sys

import pytest

PROGRAM = """
import asyncio, contextlib, resource, socket, sys
resource.setrlimit(resource.RLIMIT_NOFILE, (64, 200))
from kcore import process
from kcore.settings import Config
from kcore.env import Env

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

async def exhaust(config, env, ready):
    accepted = asyncio.Queue()

    class Greeter(asyncio.Protocol):
        def connection_made(self, transport):
            accepted.put_nowait(transport)

    server = await env.net.listen(Greeter, '127.0.0.1', 0)
    clients = []
    while not clients or clients[-1].fileno() < 190:
        print('before connection', len(clients), file=sys.stderr, flush=True)
        clients.append(socket.create_connection(server.address))
        await accepted.get()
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


def test_running_out_of_open_files_is_logged_once_and_not_early():
    log = run('process.main("test", exhaust, Config())').stderr
    assert log.count('open files are running out') == 1, log
    assert 'before connection 70' in log.partition('open files are running out')[0], log
