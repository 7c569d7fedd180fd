"""Stops the processes of pods while their volumes are read, so that all files are from one moment."""

from __future__ import annotations

import contextlib
import os
import select
import signal
from collections.abc import Callable, Collection, Iterator
from typing import NoReturn, TypeVar

import psutil

from kcore.env import Env
from kctl.local.layout import ClusterError
from kctl.local.processes import POLL_S, in_a_fork
from knode.node.linux import host

T = TypeVar('T')
STOP_S = 10.0
"""The time in which all processes must have stopped."""
WAKE_S = 0.2
"""The period of a timer that interrupts blocking calls. A signal just before one would wait for its end."""
REMEDY = 'save the cluster while it is down'


def while_paused(shims: Collection[psutil.Process], work: Callable[[], T], env: Env) -> T:
    """Do some work while all processes below the shims are stopped. Raises ClusterError, and what `work` raises.

    A child in a session of its own does it. So pods do not wait for a command that gets Ctrl-Z or SIGSTOP, and they go
    on when either of the two processes is killed.
    """

    def child() -> T:
        os.setsid()
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, _leave)
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, WAKE_S, WAKE_S)
        try:
            _stop(shims, env)
            return work()
        finally:
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
            _resume(shims, already)

    if not shims:
        return work()
    already = {process for process in _below(shims) if _states(process) == {'T'}}
    try:
        return in_a_fork(child)
    finally:
        _resume(shims, already)


def _leave(number: int, _frame: object) -> NoReturn:
    raise SystemExit(128 + number)


def _below(shims: Collection[psutil.Process]) -> Iterator[psutil.Process]:
    """The descendants of the shims, each before its children. A shim adopts the orphans of its containers."""
    children: dict[int, list[psutil.Process]] = {}
    for pid in psutil.pids():
        with contextlib.suppress(psutil.Error):
            children.setdefault((process := psutil.Process(pid)).ppid(), []).append(process)
    waiting = [shim.pid for shim in shims if shim.is_running()]
    while waiting:
        found = children.pop(waiting.pop(), [])
        waiting += (process.pid for process in found)
        yield from found


def _states(process: psutil.Process) -> set[str]:
    """The states of a process's threads, as letters of proc_pid_stat(5)."""
    states = set()
    with contextlib.suppress(OSError):  # it has ended
        for thread in os.listdir(f'/proc/{process.pid}/task'):
            with contextlib.suppress(OSError):
                states.add(host.read_file(f'/proc/{process.pid}/task/{thread}/stat').rpartition(b') ')[2][:1].decode())
    return states


def _stop(shims: Collection[psutil.Process], env: Env) -> None:
    """Stop parents first: `su` and shells react to a stopped child. The last round finds nothing that could fork.

    A thread that waits uninterruptibly, as after vfork(2), stops before it runs its program again.
    """
    deadline, signalled = env.clock.monotonic() + STOP_S, set[psutil.Process]()
    while awake := [p for p in _below(shims) if p not in signalled or _states(p) & {'R', 'S'}]:
        if env.clock.monotonic() > deadline:
            raise ClusterError(f'process {awake[0].pid} of a pod does not stop; {REMEDY}.')
        for process in awake:
            try:
                process.suspend()
            except psutil.NoSuchProcess:
                continue
            except psutil.AccessDenied:
                raise ClusterError(f'this user may not pause process {process.pid} of a pod; {REMEDY}.') from None
        signalled.update(awake)
        select.select([], [], [], POLL_S)


def _resume(shims: Collection[psutil.Process], but: Collection[psutil.Process]) -> None:
    for process in reversed([*_below(shims)]):
        if process not in but:
            with contextlib.suppress(psutil.Error):  # it has ended, or was not stopped
                process.resume()
