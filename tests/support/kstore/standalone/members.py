"""Starts members of our store, and of etcd, from the same flags."""

import asyncio
import contextlib
import ssl
import tempfile
from collections import defaultdict
from collections.abc import Callable
from pathlib import Path
from typing import Any

from kcore.env import Env
from kcore.etcd.client import Client
from kcore.tasks import stop
from kstore.standalone import launch, sources
from kstore.standalone.flags import EtcdFlags
from tests.support.ports import free_port

CALM = '--election-timeout=3000'
"""A busy machine must not cause an election."""


class Members:
    def __init__(self, env: Env, directory: Path) -> None:
        self.env = env
        self.directory = directory
        self.scheme = 'http'
        self.ports: dict[tuple[str, str], int] = defaultdict(free_port)
        self.tasks: dict[str, asyncio.Task[None]] = {}
        self._clients: list[Client] = []
        directory.mkdir()

    def url(self, name: str, kind: str = 'client') -> str:
        return f'{self.scheme}://127.0.0.1:{self.ports[name, kind]}'

    def cluster(self, *names: str) -> str:
        return '--initial-cluster=' + ','.join(f'{name}={self.url(name, "peer")}' for name in names)

    def identity(self, name: str) -> list[str]:
        """The flags that `snapshot restore` takes too."""
        where = f'--data-dir={self.directory / name}'
        return [f'--name={name}', where, f'--initial-advertise-peer-urls={self.url(name, "peer")}', self.cluster(name)]

    async def start(self, name: str, *flags: str) -> None:
        """Start a member, and wait until it is ready. Raises what ends it before that."""
        client = self.url(name)
        peer = self.url(name, 'peer')
        urls = [f'--listen-client-urls={client}', f'--advertise-client-urls={client}', f'--listen-peer-urls={peer}']
        ready = asyncio.get_running_loop().create_future()
        run = self._run([*self.identity(name), *urls, CALM, *flags], lambda: ready.set_result(None))
        task = self.tasks[name] = asyncio.create_task(run)
        await asyncio.wait([task, ready], return_when=asyncio.FIRST_COMPLETED)
        if not ready.done():
            await self.tasks.pop(name)
            raise AssertionError(f'{name} ended before it was ready')

    async def found(self, names: str, *flags: str) -> None:
        """Start a cluster with one member for each letter."""
        await asyncio.gather(*(self.start(name, self.cluster(*names), *flags) for name in names))

    async def _run(self, argv: list[str], ready: Callable[[], None]) -> None:
        await launch.run(EtcdFlags.model_validate(sources.collect(argv, {}, self.env.disk)), self.env, ready)

    async def stop(self, name: str) -> None:
        await stop(self.tasks.pop(name))

    async def client(self, name: str, tls: ssl.SSLContext | None = None) -> Client:
        self._clients.append(await Client.connect(self.env, '127.0.0.1', self.ports[name, 'client'], tls=tls))
        return self._clients[-1]

    async def listed(self, name: str) -> dict[str, Any]:
        """The member list as one member gives it, by name."""
        client = await self.client(name)
        return {member.name: member for member in (await client.call('Cluster/MemberList', linearizable=True)).members}

    async def close(self) -> None:
        for client in self._clients:
            client.close()
        for name in tuple(self.tasks):
            await self.stop(name)


class Etcds(Members):
    async def _run(self, argv: list[str], ready: Callable[[], None]) -> None:
        pipes = {'stdout': asyncio.subprocess.PIPE, 'stderr': asyncio.subprocess.STDOUT}
        child = await asyncio.create_subprocess_exec('etcd', *argv, **pipes)
        try:
            async for line in child.stdout:
                print(line.decode(), end='')
                if b'serving insecure client requests' in line or b'serving client traffic' in line:
                    ready()
        finally:
            with contextlib.suppress(ProcessLookupError):
                child.kill()
            await child.communicate()


async def etcdctl(*argv: str, stdin: bytes = b'') -> tuple[int, str]:
    """The exit code and the output of etcdctl, without the lines of its log."""
    with tempfile.TemporaryFile() as file:  # on uvloop, a write to the pipe of a child that has ended raises an error
        file.write(stdin)
        file.seek(0)
        child = await spawn_etcdctl(*argv, stdin=file.fileno())
    output, _ = await child.communicate()
    return child.returncode, ''.join(line for line in output.decode().splitlines(True) if '"level":' not in line)


async def spawn_etcdctl(*argv: str, stdin: int = asyncio.subprocess.PIPE) -> asyncio.subprocess.Process:
    patience = '--dial-timeout=60s', '--command-timeout=60s'
    pipes = {'stdin': stdin, 'stdout': asyncio.subprocess.PIPE, 'stderr': asyncio.subprocess.STDOUT}
    return await asyncio.create_subprocess_exec('etcdctl', *patience, *argv, **pipes)
