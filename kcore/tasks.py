"""Starts and supervises asyncio tasks, so that each task has a name and an owner.

Prefer a task in an `asyncio.TaskGroup`, which cancels and awaits it. A component has one group for its lifetime, and
nested groups for shorter scopes, such as a term of leadership. Choose the function by what the task's end means:

- `start`: the work is finite. If it raises, the group fails.
- `start_essential`: the group cannot work without this loop. The group fails even if the task only returns, because a
  loop that ends quietly would go unnoticed.
- `start_restarting`: the loop can fail and recover, as when a server is unreachable. It restarts with backoff.

Use `start_detached` only where no `async with` block spans the task's lifetime: in a protocol's callback, or in an
object with its own `start` and `close`. No group sees such a task's exception. So its owner awaits it or calls `stop`,
or the task handles its own errors.

Nothing else above `Env` calls `asyncio.create_task` (a tidy test checks that).
"""

import asyncio
import contextlib
import os
import signal
from collections.abc import Awaitable, Callable, Coroutine
from typing import Any, NoReturn

from kcore.backoff import Backoff
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.loggers import LibraryLogger

log = LibraryLogger('kcore.tasks')

EXIT_DAMAGED = os.EX_DATAERR
CANCEL_AGAIN_S = 30.0
"""A supervised task that still runs this long after its cancellation is cancelled again."""


class DataLost(Exception):
    """Stored data cannot be used; the text names them and the remedy. The process ends with EXIT_DAMAGED."""


class Died(Exception):
    """An essential task ended; the process must end too."""


async def _supervised(name: str, coro: Coroutine[Any, Any, object]) -> None:
    """Await `coro` in a task of its own, so that a cancellation cannot get lost in it.

    An error in a clean-up, a TaskGroup or a `gather` takes the place of a cancellation. A loop that survives errors
    would then run for ever.
    """
    task = start_detached(name, coro)
    wake = asyncio.Event()  # half the cost of `asyncio.wait`, and a test cluster supervises hundreds of tasks
    task.add_done_callback(lambda _: wake.set())
    try:
        await wake.wait()
    except asyncio.CancelledError:
        while task.cancel():
            wake.clear()
            again = task.get_loop().call_later(CANCEL_AGAIN_S, wake.set)
            with contextlib.suppress(asyncio.CancelledError):  # a further request is passed on at once
                await wake.wait()
            again.cancel()
        task.result()
        raise
    task.result()


async def essential(name: str, coro: Coroutine[Any, Any, object]) -> NoReturn:
    """Run for ever. Raises Died when `coro` raises or returns, which a TaskGroup turns into a shutdown."""
    try:
        await _supervised(name, coro)
    except Exception as e:
        raise Died(f'{name}: {e}') from e
    raise Died(f'{name} returned')


async def restarting(name: str, start: Callable[[], Awaitable[object]], backoff: Backoff) -> NoReturn:
    """Run `start` again each time it raises or returns, with exponential backoff; cancellation passes through.

    An error with a true `is_transient` means that a server is overloaded or down. It is logged without a traceback.
    """

    async def attempt() -> None:
        try:
            await start()
            log.warning('task returned', task=name)
        except Exception as e:
            may_be_bug = not all(getattr(cause, 'is_transient', False) for cause in causes(e))
            err = '; '.join(f'{type(leaf).__name__}: {leaf}' for leaf in leaves(e))
            log.warning('task failed', task=name, err=err, exc_info=may_be_bug and backoff.attempts == 0)

    while True:
        await _supervised(name, attempt())
        await asyncio.sleep(backoff.next())


def start[T](group: asyncio.TaskGroup, name: str, coro: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """A named task in `group`; if it raises, the group is cancelled."""
    return group.create_task(coro, name=name)


def start_essential(group: asyncio.TaskGroup, name: str, coro: Coroutine[Any, Any, object]) -> asyncio.Task[NoReturn]:
    task = start(group, name, essential(name, coro))
    task.add_done_callback(lambda _: coro.close())  # it may be cancelled before its first step
    return task


def start_restarting(
    group: asyncio.TaskGroup, name: str, run: Callable[[], Awaitable[object]], env: Env
) -> asyncio.Task[NoReturn]:
    """A task that restarts with a backoff from 0.1 s up to 10 s."""
    return start(group, name, restarting(name, run, Backoff(0.1, 10.0, env.rng)))


def start_detached[T](name: str, coro: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
    """A task that its owner cancels and awaits by hand (`stop`); for objects with `start`/`close` of their own."""
    return asyncio.get_running_loop().create_task(coro, name=name)


async def stop(*tasks: asyncio.Task[Any] | None) -> None:
    """Cancel and await. Raises what a task raised other than its cancellation, and the caller's own cancellation."""
    live = [t for t in tasks if t is not None]
    for t in live:
        t.cancel()
    await await_cancelled(*live)


async def await_cancelled(*tasks: asyncio.Task[Any]) -> None:
    """Like `stop`, for tasks that have been cancelled. Another cancellation would cut their clean-up short."""
    caller = asyncio.current_task()
    assert caller is not None
    requests = caller.cancelling()
    for t in tasks:
        with contextlib.suppress(asyncio.CancelledError):
            await t
    if caller.cancelling() > requests:
        raise asyncio.CancelledError


async def until_signalled(main: Coroutine[Any, Any, object]) -> int:
    """Run `main` until it ends or the process gets SIGTERM, SIGINT or SIGHUP, then cancel it and wait for it.

    Returns the process's exit code: 0 after a signal or a clean return, EXIT_DAMAGED or 1 when `main` died.
    """
    loop = asyncio.get_running_loop()
    task = loop.create_task(main, name='main')
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, task.cancel)

    def hang_up() -> None:
        if not task.cancelling():  # a terminal that closes causes two signals, and a second one would cut the clean-up
            task.cancel()

    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:  # as under `nohup`
        loop.add_signal_handler(signal.SIGHUP, hang_up)
    return await exit_code(task)


async def exit_code(main: Awaitable[object]) -> int:
    """Await a component, log what it died of, and return the exit code of `until_signalled`."""
    try:
        await main
    except asyncio.CancelledError:
        return 0
    except BaseException as e:  # the last net of a process: say it, then exit
        for leaf in causes(e):
            if isinstance(leaf, BadSetting):
                log.error('these settings cannot be used', err=str(leaf))
            elif isinstance(leaf, DataLost):
                log.error('data are damaged', err=str(leaf))
            else:
                log.error('process died', err=f'{type(leaf).__name__}: {leaf}', exc_info=leaf)
        return EXIT_DAMAGED if any(isinstance(leaf, DataLost) for leaf in causes(e)) else 1
    return 0


def causes(e: BaseException) -> list[BaseException]:
    """The root causes of an exception: its leaves, with each Died replaced by what the task died of."""
    return [
        cause
        for leaf in leaves(e)
        for cause in (causes(leaf.__cause__) if isinstance(leaf, Died) and leaf.__cause__ else [leaf])
    ]


def leaves(e: BaseException) -> list[BaseException]:
    """The plain exceptions inside nested exception groups."""
    if isinstance(e, BaseExceptionGroup):
        return [leaf for child in e.exceptions for leaf in leaves(child)]
    return [e]


async def shielded[T](work: Awaitable[T]) -> T:
    """Await work that goes on if the caller is cancelled. Its outcome is then dropped, where asyncio would log it."""
    future = asyncio.ensure_future(work)
    try:
        if not future.done():
            await asyncio.wait([future])
    except asyncio.CancelledError:
        future.add_done_callback(lambda done: done.cancelled() or done.exception())
        raise
    return future.result()


async def set_within(event: asyncio.Event, seconds: float) -> bool:
    """Wait until the event is set, but at most `seconds`. Returns whether it is set."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            await event.wait()
    return event.is_set()


async def first(*waits: Coroutine[Any, Any, object]) -> None:
    """Return when one of `waits` has ended, and cancel the others."""
    tasks = [start_detached('wait', wait) for wait in waits]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        await stop(*tasks)


def inlined_subtasks(*, awaited: bool) -> contextlib.AbstractContextManager[None]:
    """Keep the tasks that the running task starts within the block out of a test's seeded order.

    `awaited` says whether it waits for each of them. Only the loop of tests heeds this. See `kcore.sim.inlining`.
    """
    inlining = getattr(asyncio.get_running_loop(), 'inlining', None)
    return inlining(awaited=awaited) if inlining else contextlib.nullcontext()
