"""Runs the code under test beside a test: a coroutine, a blocking function, a program or a kopf operator."""

import asyncio
import inspect
import os
import socket
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Iterator, Mapping
from contextlib import asynccontextmanager, contextmanager
from contextvars import Context, copy_context
from functools import partial
from types import ModuleType
from typing import Any

from kcore import tasks
from kcore.env.simulated.loop import CURRENT_HOST
from kcore.sim.live import LiveLoop
from kubeling.guard.connections import wrap
from kubeling.testing import commands, deadlock
from kubeling.testing.beside import OPERATOR, Operator, note_thread, with_advice
from kubeling.testing.clock import Clock
from kubeling.testing.errors import OUTSIDE_A_POD, UsageError
from kubeling.testing.machine import cancel, end_tasks
from kubeling.testing.portal import FromThread, Portal
from kubeling.testing.processes.process import STOP_S
from kubeling.testing.threads import DaemonThreads

_ONLY_IN_A_PROCESS = ('main thread', 'asyncio.run() cannot be called', 'event loop is already running')
"""Parts of Python's errors for code that expects a process of its own."""


def _needs_a_process(error: BaseException) -> bool:
    is_advised = isinstance(error, UsageError) or hasattr(error, '__notes__')
    text = str(error)
    return not is_advised and (any(part in text for part in _ONLY_IN_A_PROCESS) or bool(OUTSIDE_A_POD.search(text)))


def is_command(operator: object) -> bool:
    return isinstance(operator, list | tuple) and bool(operator)


def is_kopf(operator: object) -> bool:
    is_file = isinstance(operator, str | os.PathLike) and os.fspath(operator).endswith('.py')
    return is_file or isinstance(operator, ModuleType) or type(operator).__module__.startswith('kopf.')


def main_of(operator: Any, offers: Mapping[str, Any], options: Mapping[str, Any]) -> Coroutine[Any, Any, object]:
    """The coroutine that runs an operator.

    offers: values for parameters with these names. options: further keywords.
    """
    if is_kopf(operator):
        from kubeling.testing.clients import kopf  # noqa: PLC0415 — kopf is optional

        return kopf.operate(operator, offers['kubeconfig'], options)
    if inspect.iscoroutine(operator):
        return operator
    if is_command(operator):
        argv = commands.command_line(operator, options.get('env'))
        return commands.run_program(argv, offers['kubeconfig'], **options)
    if not callable(operator):
        raise UsageError(f'run() takes a function, a coroutine, a kopf module or a command as a list, not {operator!r}')
    stop = threading.Event()
    signature = inspect.signature(operator)
    needed = {name for name, parameter in signature.parameters.items() if parameter.default is parameter.empty}
    arguments = {name: value for name, value in offers.items() if name in needed}
    arguments |= {'stop': stop, **options} if 'stop' in needed else options
    try:
        signature.bind(**arguments)
    except TypeError as e:
        raise UsageError(f'run(): {e}; it fills in the parameters {", ".join(offers)} and stop') from None
    if inspect.iscoroutinefunction(operator):
        return operator(**arguments)  # type: ignore[no-any-return]
    if 'cluster' in needed and 'cluster' not in options:
        arguments['cluster'] = Portal(offers['cluster'], FromThread(asyncio.get_running_loop()))
    return _blocking(partial(operator, **arguments), stop)


@contextmanager
def in_this_process(operator: Operator, listener: socket.socket) -> Iterator[None]:
    """Watch over an operator that shares the test's event loop, and give that loop its default executor back."""
    wrap(threading.Thread, 'start', note_thread)
    executor = operator.loop._default_executor  # type: ignore[attr-defined]
    try:
        with deadlock.breaking(operator, listener):
            yield
    finally:
        operator.is_running = False
        if executor is not None or getattr(operator.loop._default_executor, '_shutdown', False):  # type: ignore[attr-defined]
            operator.loop._default_executor = executor  # type: ignore[attr-defined]


@asynccontextmanager
async def running(main: Coroutine[Any, Any, object], clock: Clock, operator: Operator | None) -> AsyncIterator[None]:
    """Run an operator during the block.

    Its error ends the test's current wait, or is raised at the end of the block.
    """

    async def exiting_as_error() -> None:
        try:
            await main
        except SystemExit as e:  # asyncio would raise it out of the cluster's loop
            raise UsageError(with_advice(f'the operator called sys.exit({e.code!r})')) from e

    def ended(task: asyncio.Task[None]) -> None:
        main.close()  # in case the task was cancelled before its first step
        if not task.cancelled() and (error := task.exception()):
            if operator and _needs_a_process(error):
                error.add_note(operator.advice)
            clock.fail(error)

    context = copy_context()
    host = f'operator {id(main)}'
    context.run(CURRENT_HOST.set, host)
    context.run(OPERATOR.set, operator)
    task = context.run(tasks.start_detached, 'operator', exiting_as_error())
    task.add_done_callback(ended)
    try:
        loop = asyncio.get_running_loop()
        await (loop.idle() if isinstance(loop, LiveLoop) else asyncio.sleep(0))
        clock.raise_failure()
        yield
    finally:
        with clock.unfrozen():
            await cancel(task)
            await end_tasks(host)
        await asyncio.sleep(0)
        clock.raise_failure()


async def _blocking(function: Callable[[], Any], stop: threading.Event) -> object:
    context = Context()
    context.run(OPERATOR.set, OPERATOR.get())
    threads = DaemonThreads()
    working = asyncio.get_running_loop().run_in_executor(threads, context.run, function)
    threads.shutdown()
    try:
        result = await tasks.shielded(working)
    except asyncio.CancelledError:
        stop.set()
        try:
            await asyncio.wait_for(working, STOP_S)
        except TimeoutError:
            problem = (
                f'the operator still runs {STOP_S:g}s after its block; a blocking function must take the parameter '
                '`stop`, a threading.Event, and return when it is set'
            )
            raise UsageError(with_advice(problem)) from None
        raise
    return await result if inspect.isawaitable(result) else result
