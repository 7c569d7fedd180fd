"""Runs the code under test beside a test: a coroutine, a blocking function, a program or a kopf operator."""

from __future__ import annotations

import asyncio
import inspect
import os
import signal
import threading
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping, Sequence
from concurrent.futures import Executor, Future
from contextlib import asynccontextmanager, suppress
from contextvars import copy_context
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any

from kcore import tasks
from kcore.env.simulated.loop import HOST
from kcore.sim.live import LiveLoop
from kubeling.cluster.access.environment import variables
from kubeling.testing.clock import Clock
from kubeling.testing.errors import CommandFailed, UsageError, failure_of_command
from kubeling.testing.machine import cancel, end_tasks
from kubeling.testing.portal import FromThread, Portal
from kubeling.testing.processes.process import STOP_S


def main_of(operator: Any, offers: Mapping[str, Any], options: Mapping[str, Any]) -> Coroutine[Any, Any, object]:
    """The coroutine that runs an operator.

    offers: values for parameters with these names. options: further keywords.
    """
    is_file = isinstance(operator, str | os.PathLike) and os.fspath(operator).endswith('.py')
    if is_file or isinstance(operator, ModuleType) or type(operator).__module__.startswith('kopf.'):
        from kubeling.testing.clients import kopf  # noqa: PLC0415 — kopf is optional

        return kopf.operate(kopf.registry_of(operator), offers['kubeconfig'], options)
    if inspect.iscoroutine(operator):
        return operator
    if isinstance(operator, list | tuple) and operator:
        return _program([os.fspath(word) for word in operator], offers['kubeconfig'], **options)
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


@asynccontextmanager
async def running(main: Coroutine[Any, Any, object], clock: Clock) -> AsyncIterator[None]:
    """Run an operator during the block.

    Its error ends the test's current wait, or is raised at the end of the block.
    """

    def ended(task: asyncio.Task[object]) -> None:
        if not task.cancelled() and (error := task.exception()):
            clock.fail(error)

    context = copy_context()
    host = f'operator {id(main)}'
    context.run(HOST.set, host)
    task = context.run(tasks.start_detached, 'operator', main)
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


class _DaemonThread(Executor):
    """Runs a function on a daemon thread, so that one that never returns does not keep the process alive."""

    def submit(self, function: Callable[..., Any], /, *args: Any, **options: Any) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_running_or_notify_cancel()

        def work() -> None:
            try:
                future.set_result(function(*args, **options))
            except BaseException as e:
                future.set_exception(e)

        threading.Thread(target=work, name='operator', daemon=True).start()
        return future


async def _blocking(function: Callable[[], Any], stop: threading.Event) -> object:
    working = asyncio.get_running_loop().run_in_executor(_DaemonThread(), function)
    try:
        result = await asyncio.shield(working)
    except asyncio.CancelledError:
        stop.set()
        try:
            await asyncio.wait_for(working, STOP_S)
        except TimeoutError:
            raise UsageError(
                f'the operator still runs {STOP_S:g}s after its block; a blocking function must take the parameter '
                '`stop`, a threading.Event, and return when it is set'
            ) from None
        raise
    return await result if inspect.isawaitable(result) else result


async def _program(argv: Sequence[str], kubeconfig: Path, env: Mapping[str, str] | None = None, **options: Any) -> None:
    child = await asyncio.create_subprocess_exec(
        *argv, env={**variables(kubeconfig), **(env or {})}, start_new_session=True, **options
    )
    try:
        code = await child.wait()
        if code:
            raise CommandFailed(f'{" ".join(argv)} exited with code {code}')
    finally:
        for number in (signal.SIGTERM, signal.SIGKILL):  # to the group, because `go run` starts a child
            with suppress(ProcessLookupError, TimeoutError):
                os.killpg(child.pid, number)
                await asyncio.wait_for(child.wait(), STOP_S)


async def output_of(argv: Sequence[str], kubeconfig: Path, stdin: str) -> str:
    """Run a command and return its output. Raises CommandFailed."""
    pipe = asyncio.subprocess.PIPE
    child = await asyncio.create_subprocess_exec(*argv, env=variables(kubeconfig), stdin=pipe, stdout=pipe, stderr=pipe)
    try:
        out, err = await child.communicate(stdin.encode())
    finally:
        if child.returncode is None:
            child.kill()
            await child.wait()
    if child.returncode:
        raise failure_of_command(f'{" ".join(argv)}: {(err or out).decode(errors="replace")}')
    return out.decode(errors='replace')
