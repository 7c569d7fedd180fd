"""What the programs of a relayed connection see when its agent is killed."""

import os
import socket
import subprocess
import sys

import pytest

from tests.support.paths import ROOT

NET = f'127.61.{os.getpid() % 250}'
PROXY = """
import asyncio, sys
from kcore.env import Env
from knode.network.proxy.model import Backend, Frontend, Plan, Target
from knode.network.proxy.ports import Ports
from knode.network.proxy.work import Work

async def serve(frontend, backend, port):
    ports = Ports(Work(Env.real(), lambda: 24), print)
    ports.set('d/s', Plan({Frontend('TCP', frontend, port): Target('d/s', 'd/s', (Backend(backend, port),))}, {}))
    print(flush=True)
    await asyncio.Event().wait()

asyncio.run(serve(*sys.argv[1:3], int(sys.argv[3])))
"""


def test_an_idle_connection_is_reset_and_does_not_look_complete():
    with socket.create_server((f'{NET}.2', 0)) as listener:
        backend, port = listener.getsockname()
        command = [sys.executable, '-c', PROXY, f'{NET}.1', backend, str(port)]
        with subprocess.Popen(command, cwd=ROOT, stdout=subprocess.PIPE) as proxy:
            try:
                assert proxy.stdout.readline() == b'\n'
                client = socket.create_connection((f'{NET}.1', port))
                server = listener.accept()[0]
                server.send(b'a')
                assert client.recv(1) == b'a'
            finally:
                proxy.kill()
    for sock in (client, server):
        with sock, pytest.raises(ConnectionResetError):
            sock.recv(1)
