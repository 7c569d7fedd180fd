"""Kill the leader, or stop that of an idle store; how long until a client's next write is acknowledged."""

from __future__ import annotations

import asyncio
import os
import random
import signal
from dataclasses import replace
from functools import partial

from bench.common import Settings, Target, compare, now
from bench.drivers import etcd_leader
from bench.figures import Figures
from kcore.env import Env
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient

KEY = b'failover'
PROBE_S = 0.01
"""Pause between a probe's tries in etcd's protocol; the native client does its own."""
PROBE_TIMEOUT_S = 0.5
IDLE_S = 2.0
"""The shortest idle time before a leader is stopped. Up to a second is added at random."""


async def once_kstore(target: Target, fault: signal.Signals, idle_s: float) -> float:
    """Seconds from the kill to the first acknowledged write."""
    async with StoreClient(target.endpoints, Env.real(), deadline_s=20.0) as client:
        for n in range(50):
            await client.put(KEY, str(n).encode())
        leader = int((await client.status())['leader'])
        await asyncio.sleep(idle_s)
        started = now()
        os.kill(target.pids[leader - 1], fault)
        await client.put(KEY, b'after')
        return now() - started


async def once_etcd(target: Target, fault: signal.Signals, idle_s: float) -> float:
    """Like `once_kstore`, with a probe at each surviving member. The first acknowledgement counts."""
    leader = await etcd_leader(target.endpoints)
    clients = {e: await Client.connect(Env.real(), *e) for e in target.endpoints}
    for n in range(50):
        await _put(clients[leader], str(n).encode())
    await asyncio.sleep(idle_s)
    started = now()
    os.kill(target.pids[target.endpoints.index(leader)], fault)

    async def probe(client: Client) -> None:
        while True:
            try:
                async with asyncio.timeout(PROBE_TIMEOUT_S):
                    await _put(client, b'after')
                return
            except (GrpcError, ConnectionError, TimeoutError):
                await asyncio.sleep(PROBE_S)

    probes = [asyncio.create_task(probe(c)) for e, c in clients.items() if e != leader]
    await asyncio.wait(probes, return_when=asyncio.FIRST_COMPLETED)
    took = now() - started
    for task in probes:
        task.cancel()
    await asyncio.gather(*probes, return_exceptions=True)
    for client in clients.values():
        client.close()
    return took


async def _put(client: Client, value: bytes) -> None:
    await client.call('KV/Put', key=KEY, value=value)


def measure(fault: signal.Signals, target: Target) -> Figures:
    figures = Figures()
    once = once_kstore if target.kind == 'kubeling' else once_etcd
    idle_s = IDLE_S + random.random() if fault == signal.SIGSTOP else 0.0
    figures.add(median_ms=asyncio.run(once(target, fault, idle_s)) * 1000)
    return figures


def run(settings: Settings) -> None:
    trials = 1 if settings.smoke else max(20, settings.runs)
    killed = partial(measure, signal.SIGKILL)
    stopped = partial(measure, signal.SIGSTOP)
    compare(
        replace(settings, runs=trials), 'failover', f'kill -9 leader, {trials} trials', killed, 'median_ms', each_s=2.5
    )
    if not settings.smoke:
        compare(replace(settings, runs=5), 'failover', 'SIGSTOP idle leader, 5 trials', stopped, 'median_ms', each_s=6)
