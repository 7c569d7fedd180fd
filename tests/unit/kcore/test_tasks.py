"""Supervision: returning is a failure, restarts are paced, an orderly stop awaits."""

import asyncio
import contextlib
import gc
import os
import random
import signal

import pytest
from structlog.testing import capture_logs

from kclient.errors import Timeout, failure
from kcore import tasks
from kcore.backoff import Backoff
from kcore.tasks import Died, causes, essential, leaves, restarting, stop, until_signalled


async def test_an_essential_task_that_returns_is_a_failure() -> None:
    async def quiet() -> None:
        return None

    with pytest.raises(Died, match='quiet returned'):
        await essential('quiet', quiet())


async def test_an_essential_task_that_raises_names_itself_and_its_cause() -> None:
    async def broken() -> None:
        raise OSError('disk on fire')

    with pytest.raises(Died, match='broken: disk on fire') as died:
        await essential('broken', broken())
    assert isinstance(died.value.__cause__, OSError)


async def test_a_restarting_task_runs_again_after_returning_and_after_raising() -> None:
    runs = 0
    thrice = asyncio.Event()

    async def flaky() -> None:
        nonlocal runs
        runs += 1
        if runs == 3:
            thrice.set()
            await asyncio.Event().wait()
        if runs == 1:
            raise ValueError('once')

    task = asyncio.ensure_future(restarting('flaky', flaky, Backoff(0.0, 0.0, random.Random(1))))
    await thrice.wait()
    await stop(task)
    assert task.cancelled()


@pytest.mark.parametrize(
    ('error', 'traceback'), [(Timeout(failure(504, 'Timeout', 'late')), False), (KeyError('late'), True)]
)
async def test_a_restarting_task_logs_a_traceback_for_a_bug_and_none_for_an_overloaded_server(error, traceback):
    failed = asyncio.Event()

    async def fail() -> None:
        failed.set()
        raise ExceptionGroup('of its tasks', [error])

    with capture_logs() as logs:
        task = asyncio.ensure_future(restarting('failing', fail, Backoff(60.0, 60.0, random.Random(1))))
        await failed.wait()
        await stop(task)
    assert logs[0]['exc_info'] is traceback
    assert 'late' in logs[0]['err']


async def test_a_signal_cancels_the_main_task_and_is_a_clean_exit() -> None:
    cleaned = False

    async def serve() -> None:
        nonlocal cleaned
        os.kill(os.getpid(), signal.SIGTERM)
        try:
            await asyncio.Event().wait()
        finally:
            cleaned = True

    assert await until_signalled(serve()) == 0
    assert cleaned


async def test_a_main_task_that_dies_is_exit_code_one() -> None:
    async def die() -> None:
        raise ExceptionGroup('g', [ValueError('x')])

    assert await until_signalled(die()) == 1


def test_leaves_returns_the_plain_exceptions_of_nested_groups() -> None:
    a = ValueError('a')
    b = KeyError('b')
    assert leaves(ExceptionGroup('o', [ExceptionGroup('i', [a]), b])) == [a, b]


async def test_causes_unwraps_died_errors_to_the_original_exception() -> None:
    async def broken() -> None:
        raise ExceptionGroup('inner', [OSError('disk on fire')])

    with pytest.raises(Died) as died:
        await essential('outer', essential('inner', broken()))
    assert [str(e) for e in causes(died.value)] == ['disk on fire']


def test_a_backoff_doubles_up_to_its_cap_and_starts_anew_after_a_reset() -> None:
    backoff = Backoff(1.0, 5.0, random.Random(1), jitter=0.0)
    assert [backoff.next() for _ in range(5)] == [1.0, 2.0, 4.0, 5.0, 5.0]
    backoff.reset()
    assert backoff.next() == 1.0


async def test_a_task_that_is_cancelled_while_it_stops_another_one_ends() -> None:
    ending = asyncio.Event()

    async def slow_to_end() -> None:
        try:
            await asyncio.Event().wait()
        finally:
            ending.set()
            await asyncio.Event().wait()

    async def owner() -> str:
        child = asyncio.create_task(slow_to_end())
        await asyncio.sleep(0)
        await stop(child)
        return 'it went on'

    task = asyncio.create_task(owner())
    await ending.wait()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_restarting_task_that_fails_while_it_is_cancelled_does_not_start_again() -> None:
    running = asyncio.Event()
    runs = 0

    async def fails_to_clean_up() -> None:
        nonlocal runs
        runs += 1
        if runs > 1:
            task.cancel()
            return
        try:
            running.set()
            await asyncio.Event().wait()
        finally:
            raise OSError('not closed')

    task = asyncio.create_task(restarting('t', fails_to_clean_up, Backoff(0.001, 0.001, random.Random(1))))
    await running.wait()
    await stop(task)
    assert runs == 1


@pytest.mark.parametrize('is_essential', [True, False])
async def test_a_task_that_has_lost_its_cancellation_gets_another(monkeypatch, is_essential) -> None:
    monkeypatch.setattr(tasks, 'CANCEL_AGAIN_S', 0.001)
    running = asyncio.Event()
    cancellations = 0

    async def deaf_once() -> None:
        nonlocal cancellations
        running.set()
        while cancellations < 2:
            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            cancellations += 1

    backoff = Backoff(0.001, 0.001, random.Random(1))
    task = asyncio.create_task(essential('t', deaf_once()) if is_essential else restarting('t', deaf_once, backoff))
    await running.wait()
    task.cancel()
    assert (await asyncio.wait({task}, timeout=10))[0] == {task}
    assert task.cancelled()


async def test_shielded_work_outlives_its_caller_and_then_fails_in_silence():
    reports = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, report: reports.append(report))
    work = loop.create_future()
    caller = asyncio.create_task(tasks.shielded(work))
    await asyncio.sleep(0)
    caller.cancel()
    await asyncio.wait([caller])
    work.set_exception(ConnectionError())
    await asyncio.sleep(0)
    del work, caller
    gc.collect()
    assert reports == []


async def test_shielded_work_that_is_cancelled_after_its_caller_ends_in_silence():
    reports = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _, report: reports.append(report))
    work = loop.create_future()
    caller = asyncio.create_task(tasks.shielded(work))
    await asyncio.sleep(0)
    await stop(caller)
    assert work.cancel()
    await asyncio.sleep(0)
    assert reports == []
