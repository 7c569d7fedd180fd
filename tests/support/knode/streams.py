"""The streams of a node agent with one real pod, and a small SPDY client that plays kubectl."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from types import SimpleNamespace
from typing import Any
from unittest import mock

import pytest

from kcore.metrics import CollectorRegistry
from kcore.network.switching import Address, Answer, dial_upgrade
from knode.node.config import NodeConfig
from knode.pods.checkpoint import Checkpoint
from knode.pods.paths import PodPaths
from knode.pods.state import PodState
from knode.pods.workers import Workers
from knode.server.access import AccessControl
from knode.server.api import NodeServer
from knode.server.streams.spdy import DATA, PING, RST_STREAM, SYN_REPLY, SYN_STREAM, Frame, Spdy
from tests.lab.waiting import WITHIN_S


class Client:
    """One SPDY connection, from the client's side: opens odd streams, collects what comes on each."""

    def __init__(self, answer: Answer) -> None:
        self.answer = answer
        self.duplex = answer.connection
        self._spdy = Spdy()
        self._next = 1
        self.data: dict[int, bytearray] = {}
        self.ended: set[int] = set()
        self.refused: set[int] = set()
        self.pings: list[int] = []

    async def open(self, **headers: str) -> int:
        stream = self._next
        self._next = self._next + 2
        await self.duplex.send(self._spdy.syn(SYN_STREAM, stream, headers))
        self.data[stream] = bytearray()
        await self.until(lambda: self._replied == stream or stream in self.refused)
        return stream

    _replied = 0

    async def until(self, done: Any) -> None:
        async with asyncio.timeout(WITHIN_S):
            while not done():
                data = await self.duplex.receive()
                if not data:
                    raise EOFError
                for frame in self._spdy.receive(data):
                    self._take(frame)

    def _take(self, frame: Frame) -> None:
        if frame.kind == SYN_REPLY:
            self._replied = frame.stream
        elif frame.kind == RST_STREAM:
            self.refused.add(frame.stream)
        elif frame.kind == PING:
            self.pings.append(frame.stream)
        elif frame.kind == DATA:
            self.data[frame.stream] += frame.data
            if frame.fin:
                self.ended.add(frame.stream)

    async def all_ended(self, *streams: int) -> list[bytes]:
        await self.until(lambda: self.ended >= set(streams))
        return [bytes(self.data[s]) for s in streams]


@pytest.fixture
async def node(rig: Any, make_pod: Any) -> AsyncIterator[SimpleNamespace]:
    """A pod with a sleeping container behind the streams of a node agent; `.dial` asks for an upgrade."""
    handle = await rig.open()
    await rig.start(handle, 'sleep', '1000')
    pod = make_pod()
    checkpoint = Checkpoint(
        pod, '127.0.0.1', '2026-01-02T00:00:00Z', replace(handle, address='127.0.0.1'), level='privileged'
    )
    state = PodState(checkpoint, PodPaths(rig.root / handle.uid), rig.driver, desired=pod)
    workers = Workers(u1=SimpleNamespace(state=state))
    config = NodeConfig(name='n', kubeconfig='/dev/null', data_dir='/', listen='127.0.0.1:0')
    routes = {'add_routes': lambda router: None, 'configz': mock.AsyncMock()}
    stats = SimpleNamespace(**routes, registry=CollectorRegistry())
    access = AccessControl(config, rig.env, SimpleNamespace())  # type: ignore[arg-type]
    server = NodeServer(config, rig.env, workers, stats, access)  # type: ignore[arg-type]
    await server.start()

    clients: list[Client] = []

    async def ask(target: str, *protocols: str) -> Client:
        headers = [('Host', 'n'), ('Connection', 'Upgrade'), ('Upgrade', 'SPDY/3.1'), ('Content-Length', '0')]
        headers += [('X-Stream-Protocol-Version', p) for p in protocols]
        clients.append(
            Client(await dial_upgrade(rig.env.net, Address('127.0.0.1', server.port), ('POST', target), headers))
        )
        return clients[-1]

    yield SimpleNamespace(dial=ask, url=f'http://127.0.0.1:{server.port}', port=server.port, state=state)
    for client in clients:
        client.duplex.abort()
    await server.close()
