"""Tries whether an untested release of a client library follows the fixture from one cluster to the next."""

import asyncio
import contextlib
import itertools
import json
import tempfile
import warnings
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from kcore.env import Env
from kubeling.testing.clients.library import Point

TIMEOUT_S = 30.0
VERSION_ANSWER = (
    b'HTTP/1.0 200 OK\r\nContent-Type: application/json\r\n\r\n{"major": "1", "minor": "33", "gitVersion": "v1.33.0"}'
)


@dataclass(frozen=True, slots=True)
class Decoy:
    """A cluster that answers every request with its version."""

    kubeconfig: Path
    context: str
    server: str


Switch = Callable[[], Decoy]
"""Points the clients at a new decoy, and returns it."""
Follows = Callable[[Switch], Awaitable[bool]]
"""Tells whether a library follows a switch. It must send nothing to another cluster, even if the library does not."""


def failure(follows: Follows, point: Point) -> str:
    """Run a library's trial, and return why it failed; empty if it passed. The clients are left pointing at a decoy."""
    with tempfile.TemporaryDirectory(prefix='kubeling-') as folder, warnings.catch_warnings():
        warnings.simplefilter('ignore')  # those about a decoy would be errors in a strict test suite
        try:
            with ThreadPoolExecutor(1) as thread:  # the caller's thread already runs a loop, with virtual time
                has_followed = thread.submit(asyncio.run, _trial(follows, point, Path(folder))).result()
        except Exception as e:  # an unknown release may raise anything
            return f'its trial ended with {type(e).__name__}: {e}'
    return '' if has_followed else 'in a trial it stayed with an earlier cluster'


async def _trial(follows: Follows, point: Point, folder: Path) -> bool:
    numbers = itertools.count(1)

    def switch() -> Decoy:
        name = f'kubeling-decoy-{next(numbers)}'
        decoy = Decoy(folder / name, name, f'http://127.0.0.1:{port}/{name}')
        _write_kubeconfig(decoy)
        point(decoy.kubeconfig)
        return decoy

    with contextlib.closing(await asyncio.start_server(_answer, '127.0.0.1', 0)) as server:
        port = server.sockets[0].getsockname()[1]
        async with asyncio.timeout(TIMEOUT_S):
            # Twice, because a library may remember the first cluster that it sees.
            return await follows(switch) and await follows(switch)


def _write_kubeconfig(decoy: Decoy) -> None:
    name = decoy.context
    config = {
        'apiVersion': 'v1',
        'kind': 'Config',
        'clusters': [{'name': name, 'cluster': {'server': decoy.server}}],
        'users': [{'name': name, 'user': {'token': name}}],
        'contexts': [{'name': name, 'context': {'cluster': name, 'user': name}}],
        'current-context': name,
    }
    Env.real().disk.replace(decoy.kubeconfig, json.dumps(config).encode(), sync=False)


async def _answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer):
        await reader.readuntil(b'\r\n\r\n')
        writer.write(VERSION_ANSWER)
