"""The loop with virtual time and real sockets, and routine timers on it."""

import asyncio
import io
import pdb
import socket
import sys
import threading
import time

import pytest

from kcore import routine, tasks
from kcore.sim import Deadlock, live, outside


def run(main):
    """Run `main` on the loop, beside a periodic timer that would let the virtual clock run away."""

    async def tick():
        while True:
            await asyncio.sleep(0.01)

    async def both():
        ticking = tasks.start_detached('tick', tick())
        try:
            return await main(asyncio.get_running_loop())
        finally:
            await tasks.stop(ticking)

    with asyncio.Runner(loop_factory=live.LiveLoop) as runner:
        return runner.run(both())


def test_time_stands_still_until_a_server_outside_has_answered():
    def answer():
        with server.accept()[0] as connection:
            time.sleep(0.1)  # a slow server
            connection.sendall(connection.recv(1))

    async def main(loop):
        reader, writer = await asyncio.open_connection(*server.getsockname())
        writer.write(b'x')
        found = await reader.read(1), loop.time()
        writer.close()
        return found

    with socket.create_server(('127.0.0.1', 0)) as server:
        threading.Thread(target=answer).start()
        assert run(main) == (b'x', 0)


def test_virtual_time_runs_for_a_waiting_thread_but_not_at_a_breakpoint(monkeypatch):
    monkeypatch.setattr(outside, 'JOB_S', 0)
    seen = []

    async def main(loop):
        class Person(io.StringIO):
            def readline(self):
                for _ in range(2):
                    asyncio.run_coroutine_threadsafe(asyncio.sleep(0), loop).result()
                    seen.append(loop.time())
                    time.sleep(0.1)  # thinks
                return 'continue\n'

        def reconcile():
            asyncio.run_coroutine_threadsafe(asyncio.sleep(0.05), loop).result()
            pdb.Pdb(stdin=Person(), stdout=io.StringIO(), nosigint=True, readrc=False).set_trace()

        await asyncio.to_thread(reconcile)

    run(main)
    assert 0.05 <= seen[0] == seen[1]


def test_the_result_of_a_thread_that_ends_just_as_the_loop_looks_at_it_comes_before_any_timer():
    async def main(loop):
        result = loop.create_future()

        def is_running():
            loop.call_soon_threadsafe(result.set_result, None)
            return False

        before = loop.time()
        loop.outside.add_job(is_running)
        await result
        return loop.time() - before

    assert run(main) == 0


def test_a_timeout_ends_a_task_that_never_waits():
    async def main(_):
        async with asyncio.timeout(1):
            while True:
                await asyncio.sleep(0)

    with pytest.raises(TimeoutError):
        run(main)


def test_sleeping_with_a_frozen_clock_is_an_error(monkeypatch):
    monkeypatch.setattr(live, 'STUCK_S', 0)

    async def main(loop):
        with loop.mode('frozen'):
            await asyncio.sleep(1)

    with pytest.raises(Deadlock, match='frozen'):
        run(main)


@pytest.mark.parametrize(('skips', 'expected'), [(False, [1, 2, 3, 4, 5, 6]), (True, [1, 2, 5.5, 6.5])])
def test_a_routine_pass_waits_for_a_change_only_where_activity_is_tracked(skips, expected):
    passes = []

    async def work(loop):
        while True:
            await routine.sleep(1, settle_s=1)
            passes.append(loop.time())

    async def main(loop):
        routine.ACTIVITY.set(routine.Activity() if skips else None)
        loop.call_later(5.5, routine.note_change)
        await tasks.first(work(loop), asyncio.sleep(6.9))

    run(main)
    assert passes == expected


@pytest.mark.parametrize('paused', [False, True])
def test_no_callback_from_a_thread_is_lost_or_overtaken(paused):
    threads = 4
    calls = 5_000
    seen = [[] for _ in range(threads)]

    async def main(loop):
        def call(into):
            for number in range(calls):
                loop.call_soon_threadsafe(into.append, number)

        if paused:
            loop.pause('another host')
        await asyncio.gather(*(asyncio.to_thread(call, into) for into in seen))

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-5)
    try:
        run(main)
    finally:
        sys.setswitchinterval(interval)
    assert seen == [list(range(calls))] * threads
