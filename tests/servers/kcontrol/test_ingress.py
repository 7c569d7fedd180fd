"""The manager runs proxy processes only while they are needed."""

import asyncio
import signal
import socket
from dataclasses import replace
from pathlib import Path

from kcontrol.config import ControlConfig
from kcontrol.figures import Figures
from kcontrol.ingress import Proxies
from kcore.contracts.ingress import INGRESSES
from kcore.metrics import CollectorRegistry


class Child:
    """A fake proxy process that ignores SIGTERM, like one that hangs."""

    pid = 0

    def __init__(self) -> None:
        self.ended = asyncio.Event()

    async def wait(self) -> int:
        await self.ended.wait()
        return -signal.SIGKILL

    def signal(self, number: int) -> None:
        if number == signal.SIGKILL:
            self.ended.set()


class Children(list):
    async def spawn(self, argv, **_) -> Child:
        self.append(Child())
        return self[-1]

    def alive(self) -> list[bool]:
        return [not child.ended.is_set() for child in self]


async def test_proxies_start_with_the_first_ingress_are_restarted_and_end_after_the_last(admin, until, monkeypatch):
    monkeypatch.setattr('kcontrol.ingress.LINGER_S', 1.0)  # they end before they are missed for their silence
    config = ControlConfig(kubeconfig=Path(), identity='m', ingress_kubeconfig=Path(), ingress_processes=2)
    children = Children()
    spec = {'rules': [{'host': 'x.test'}]}
    async with asyncio.TaskGroup() as group:
        running = group.create_task(Proxies(admin, replace(admin.env, processes=children), config, Figures()).run())
        for _ in range(2):
            await admin.create(INGRESSES, {'metadata': {'name': 'i', 'namespace': 'default'}, 'spec': spec})
            await until(lambda: children.alive() == [True, True])
            children[0].ended.set()
            await until(lambda: children.alive() == [False, True, True])
            await admin.delete(INGRESSES, 'i', 'default')
            await until(lambda: children.alive() == [False] * 3)
            children.clear()
        await admin.create(INGRESSES, {'metadata': {'name': 'i', 'namespace': 'default'}, 'spec': spec})
        await until(lambda: children.alive()[:3] == [False] * 3, within_s=600)  # they answer no ping
        running.cancel()


async def test_the_time_of_an_answered_ping_is_exported(admin, monkeypatch):
    monkeypatch.setattr('kcore.hangs.PING_S', 0.0)
    registry = CollectorRegistry()
    config = ControlConfig(kubeconfig=Path(), identity='m')
    ours, theirs = socket.socketpair()
    with ours, theirs:
        theirs.send(b'?')  # the answer to the first ping; the second gets none
        await Proxies(admin, admin.env, config, Figures(registry))._watch(Child(), ours, 1)
    assert registry.get_sample_value('kubeling_ingress_ping_seconds_count', {'process': '1'}) == 1
