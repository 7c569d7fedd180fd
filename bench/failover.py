"""Kill the leader, or stop that of an idle store; how long until each client's next write is acknowledged."""

import asyncio
import contextlib
import os
import random
import signal
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from bench.common import CONNECTIONS_MAX, STORE_ERRORS, CannotRun, Settings, Target, compare, now, put_all
from bench.drivers import etcd_leader
from bench.figures import Figures
from bench.sizes import FAILOVER, Size
from kcore.env import Env
from kcore.etcd.client import Client
from kcore.network.grpc.status import GrpcError
from kstore.client import StoreClient

KEY = b'failover'
PROBE_S = 0.01
"""Pause between a probe's tries in etcd's protocol; the native client does its own."""
PROBE_TIMEOUT_S = 0.5
TRIAL_S_MAX = 120.0
IDLE_S = 2.0
"""The shortest idle time before a leader is stopped. Up to a second is added at random."""


async def once_kstore(target: Target, size: Size, fault: signal.Signals, idle_s: float) -> float:
    """Seconds from the fault until each client has had a write acknowledged."""
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(StoreClient(target.endpoints, Env.real(), deadline_s=20.0))
            for _ in range(min(size.clients, CONNECTIONS_MAX))
        ]
        await asyncio.gather(*(client.put(KEY, size.value) for client in clients))
        leader = int((await clients[0].status())['leader'])
        await asyncio.sleep(idle_s)
        started = now()
        os.kill(target.pids[leader - 1], fault)
        await asyncio.gather(*(clients[n % len(clients)].put(KEY, size.value) for n in range(size.clients)))
        return now() - started


async def once_etcd(target: Target, size: Size, fault: signal.Signals, idle_s: float) -> float:
    """Like `once_kstore`, but each client probes at each surviving member. Its first acknowledgement counts."""
    leader = await etcd_leader(target.endpoints)
    survivors = [endpoint for endpoint in target.endpoints if endpoint != leader]
    with contextlib.ExitStack() as stack:
        clients = [
            [stack.enter_context(contextlib.closing(await Client.connect(Env.real(), *e))) for e in survivors]
            for _ in range(min(size.clients, CONNECTIONS_MAX))
        ]
        await asyncio.sleep(idle_s)
        started = now()
        os.kill(target.pids[target.endpoints.index(leader)], fault)
        await asyncio.gather(*(_put_anywhere(clients[n % len(clients)], size.value) for n in range(size.clients)))
        return now() - started


async def _put_anywhere(members: Sequence[Client], value: bytes) -> None:
    async with asyncio.TaskGroup() as group:
        probes = [group.create_task(_probe(member, value)) for member in members]
        await asyncio.wait(probes, return_when=asyncio.FIRST_COMPLETED)
        for probe in probes:
            probe.cancel()


async def _probe(member: Client, value: bytes) -> None:
    while True:
        try:
            async with asyncio.timeout(PROBE_TIMEOUT_S):
                await member.call('KV/Put', key=KEY, value=value)
            return
        except GrpcError, ConnectionError, TimeoutError:
            await asyncio.sleep(PROBE_S)


async def _fill(target: Target, size: Size) -> None:
    driver = await target.open()
    await put_all(driver, (b'%s/%d' % (KEY, n) for n in range(size.keys)), size.value)
    await driver.close()


def measure(size: Size, fault: signal.Signals, target: Target) -> Figures:
    once = once_kstore if target.kind == 'kubeling' else once_etcd
    idle_s = IDLE_S + random.random() if fault == signal.SIGSTOP else 0.0
    figures = Figures()
    try:
        asyncio.run(_fill(target, size))
        figures.add(median_ms=asyncio.run(asyncio.wait_for(once(target, size, fault, idle_s), TRIAL_S_MAX)) * 1000)
    except STORE_ERRORS as error:
        raise CannotRun(f'the store failed under the load: {str(error) or type(error).__name__}') from error
    return figures


def run(settings: Settings) -> None:
    trials = 1 if settings.smoke else max(20, settings.runs)
    faults = [('kill -9 leader', signal.SIGKILL, trials, 2.5), ('SIGSTOP idle leader', signal.SIGSTOP, 5, 6)]
    for name, fault, runs, each_s in faults[:1] if settings.smoke else faults:
        for case, size in settings.cases_of(FAILOVER).items():
            title = case.format(fault=f'{name}, {runs} trials')
            trial = partial(measure, size, fault)
            compare(replace(settings, runs=runs), 'failover', title, trial, 'median_ms', each_s=each_s)
