"""Threads beside a cluster and its event loop. conftest.py makes them switch often."""

import asyncio
import contextvars
import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from kcore.env.simulated.loop import CURRENT_HOST
from kubeling.testing import Cluster, core, run
from kubeling.testing.runner import Runner
from tests.support.testing.objects import obj


async def test_many_threads_wake_the_loop(cluster):
    for _ in range(5):
        assert await asyncio.gather(*(asyncio.to_thread(sum, range(500)) for _ in range(50))) == [124_750] * 50


def test_threads_read_the_real_time_without_changing_it():
    async def main():
        loop = asyncio.get_running_loop()

        def read() -> bool:
            times = [loop.time() for _ in range(20_000)]
            return times == sorted(times)

        before = time.monotonic()
        with loop.mode('real'):
            assert all(await asyncio.gather(*(asyncio.to_thread(read) for _ in range(4))))
        assert loop.time() <= time.monotonic() - before

    run(main())


def test_no_callback_from_a_thread_is_lost_while_its_host_resumes():
    seen = []
    calls = 20_000

    async def main():
        loop = asyncio.get_running_loop()
        context = contextvars.copy_context()
        context.run(CURRENT_HOST.set, 'node')

        def call():
            for number in range(calls):
                loop.call_soon_threadsafe(seen.append, number, context=context)

        calling = loop.run_in_executor(None, call)
        while not calling.done():
            loop.pause('node')
            await asyncio.sleep(0)
            loop.resume('node')
            await asyncio.sleep(0)

    run(main())
    assert sorted(seen) == list(range(calls))


async def test_a_blocking_operator_gets_a_cluster_that_blocks(cluster):
    def operator(cluster):
        cluster.apply(obj('ConfigMap', 'a'))
        cluster.nodes['node-1'].restart()
        cluster.delete('cm/a')
        cluster.apply(obj('ConfigMap', 'done'))

    async with cluster.run(operator):
        await cluster.eventually('cm/done')


async def test_a_frozen_clock_gives_a_blocking_operator_real_time_to_stop(cluster, monkeypatch):
    monkeypatch.setattr('kcore.sim.outside.JOB_S', 0)
    loop = asyncio.get_running_loop()
    stopped = []

    def operator(stop):
        stop.wait()
        stopped.append((loop.time(), time.monotonic()))
        asyncio.run_coroutine_threadsafe(asyncio.sleep(0.1), loop).result()
        stopped.append((loop.time(), time.monotonic()))

    with cluster.clock.freeze():
        async with cluster.run(operator):
            pass
    virtual_s, real_s = (end - start for start, end in zip(*stopped, strict=True))
    assert virtual_s <= real_s + 0.06


def test_threads_share_a_synchronous_cluster_with_the_test(cluster):
    def work(name):
        for number in range(5):
            cluster.apply(obj('ConfigMap', f'{name}-{number}', metadata={'labels': {'mine': ''}}))
            assert not cluster.calls.where(resource='pods', name=f'{name}-{number}')

    with ThreadPoolExecutor(3) as threads:
        working = [threads.submit(work, name) for name in 'abc']
        work('d')
        cluster.eventually(lambda: all(future.done() for future in working), within='1h')
    assert [future.result() for future in working] == [None] * 3
    assert len(cluster.list('configmaps', selector='mine')) == 20


async def test_a_thread_never_sees_the_kubeconfig_of_a_template(cluster, monkeypatch):
    monkeypatch.setattr(core, '_templates', {})
    seen = set()
    stop = threading.Event()

    def watch():
        while not stop.wait(0.001):
            seen.add(os.environ['KUBECONFIG'])

    thread = threading.Thread(target=watch)
    thread.start()
    try:
        async with Cluster(nodes=0, controllers=()) as other:
            allowed = {str(cluster.kubeconfig), str(other.kubeconfig)}
    finally:
        stop.set()
        thread.join()
    assert seen <= allowed


@pytest.fixture
def runner():
    """A runner in a process where SIGALRM raises, as under pytest-timeout."""

    def time_out(*_):
        raise TimeoutError

    before = signal.signal(signal.SIGALRM, time_out)
    with closing(Runner()) as runner:
        yield runner
        signal.signal(signal.SIGALRM, before)


def test_a_timeout_that_interrupts_the_loop_itself_loses_no_callback(runner, monkeypatch):
    seen = []

    def interrupted(handles):
        monkeypatch.undo()
        signal.raise_signal(signal.SIGALRM)
        return handles

    async def main():
        monkeypatch.setattr(runner.loop, '_shuffled', interrupted)
        runner.loop.call_soon(seen.append, 1)
        runner.loop.call_soon(seen.append, 2)
        await asyncio.Future()

    with pytest.raises(TimeoutError):
        runner.run(main())
    assert seen == [1, 2]


def test_the_loop_keeps_serving_after_a_timeout_in_the_tests_own_code(runner):
    async def main():
        signal.raise_signal(signal.SIGALRM)

    with pytest.raises(TimeoutError):
        runner.run(main())
    assert asyncio.run_coroutine_threadsafe(asyncio.sleep(0, 'served'), runner.loop).result(30) == 'served'
    assert runner.run(asyncio.sleep(1, 'next')) == 'next'
