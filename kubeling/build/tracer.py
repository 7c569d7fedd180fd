"""Lets a RUN with one user id behave as if it had all ids.

A seccomp filter stops the system calls that concern users and owners, and the container's first process answers them
as their tracer. It keeps each thread's ids, and `emulation` knows the calls. Seccomp notifications would not do: they
show no forks and no results, and a signal makes a waiting `stat` fail.
Source: ptrace(2), seccomp(2); the idea is that of PRoot and fakeroot.
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress

from knode.runtime.shim import kernel, seccomp, tracing
from knode.runtime.shim.syscalls import NAMES
from kubeling.build import emulation
from kubeling.build.emulation import Emulation, Thread
from kubeling.build.errors import BuildError


def install_filter() -> None:
    """Make the caller's calls stop for its tracer, which must already be attached. Raises OSError."""
    rules = [seccomp.answer(emulation.ALWAYS, seccomp.TRACE)]
    rules += [
        seccomp.answer_if_any(call, at, emulation.CREATING, seccomp.TRACE) for call, at in emulation.OPENS.items()
    ]
    rules.append(seccomp.answer_if('getsockopt', emulation.PEER, seccomp.TRACE))
    kernel.filter_calls(seccomp.program(*rules, foreign=seccomp.ALLOW))


class Tracer:
    def __init__(self, calls: Emulation, first: int) -> None:
        """Attach to the child `first`. Raises BuildError."""
        self._calls = calls
        self._threads = calls.threads
        self._first = first
        self._unannounced: set[int] = set()
        """New threads that have stopped before their parents reported them."""
        self._awaited = 0
        """The thread whose call has to be completed first: a file that it has created has no owner until then."""
        self._waiting: dict[int, Thread] = {}
        """The threads that have stopped at a call, in the order of their arrival."""
        self._threads[first] = Thread(first)
        try:
            self._threads[first].seize_filtered()
        except PermissionError:
            raise BuildError(
                'with one user id RUN needs ptrace, which this machine refuses; install uidmap for a range of ids'
            ) from None

    def follow(self) -> int:
        """Answer calls until the first child has ended, and return its status."""
        while True:
            tid, status = os.waitpid(-1, tracing.ALL_CHILDREN)
            self._waiting.pop(tid, None)
            if tid == self._awaited:
                self._awaited = 0
            if os.WIFSTOPPED(status):
                with suppress(ProcessLookupError):  # killed meanwhile
                    self._stopped(tid, os.WSTOPSIG(status), status >> 16)
            elif tid == self._first:
                return status
            else:
                self._threads.pop(tid, None)
                self._unannounced.discard(tid)
            while self._waiting and not self._awaited:
                with suppress(ProcessLookupError):
                    self._enter(self._waiting.pop(next(iter(self._waiting))))

    def _stopped(self, tid: int, number: int, event: int) -> None:
        if event == tracing.EXEC:  # the thread has taken the id of its process
            self._threads[tid] = moved = self._threads.pop(Thread(tid).other_thread())
            moved.tid = tid
            self._calls.executed(moved)
        thread = self._threads.get(tid)
        if thread is None:
            self._unannounced.add(tid)
        elif event == tracing.FILTERED:
            self._waiting[tid] = thread
        elif number == tracing.AT_CALL:
            result = thread.stop().value
            if result >= 0:
                with suppress(FileNotFoundError, NotADirectoryError):  # another process has already removed it
                    thread.afterwards(result)
            thread.run()
        elif event == tracing.PAUSE and number != signal.SIGTRAP:
            thread.stay_stopped()
        else:
            if event in tracing.BIRTHS:
                self._adopt(thread.other_thread(), thread)
            thread.run(0 if event else number)

    def _enter(self, thread: Thread) -> None:
        stop = thread.stop()
        answer = self._calls.answer(thread, NAMES[stop.value], stop.arguments)
        if callable(answer):
            thread.afterwards = answer
            thread.resume()
            self._awaited = thread.tid
            return
        if answer is not None:
            thread.skip(answer)
        thread.run()

    def _adopt(self, tid: int, parent: Thread) -> None:
        self._threads[tid] = child = Thread(tid)
        child.ids = parent.ids
        child.groups = parent.groups
        child.raised = parent.raised
        if tid in self._unannounced:
            self._unannounced.remove(tid)
            with suppress(ProcessLookupError):
                child.run()
