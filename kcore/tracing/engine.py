"""The loop of a tracer: it follows threads through their calls, forks, execs and signals. Source: ptrace(2)."""

import contextlib
import os
import signal

from kcore.tracing import tracee
from kcore.tracing.stops import CallStops
from kcore.tracing.system import awake_threads, status_field
from kcore.tracing.thread import InjectedSequence, Thread

_STOPPED = 0x7F
_AT_FILTER = tracee.PTRACE_EVENT_SECCOMP << 16 | signal.SIGTRAP << 8 | _STOPPED
"""The whole status of the most frequent stop, so that one comparison finds it."""
_STOPS_PER_ROUND = 32
"""After this many stops, or one for each thread if those are more, each thread is asked by its id.

waitpid(-1) always prefers the youngest thread. One that stops again and again would starve the older ones.
"""


class TracingEngine[T: Thread]:
    """Follows some threads and all their descendants. A subclass gives their events a meaning, in the `on_` methods."""

    def __init__(self, stops: CallStops[T], threads: dict[int, T]) -> None:
        self.stops = stops
        self.threads = threads
        """The traced threads by their ids. The subclass adds those that it seizes."""
        self.is_waiting = False
        """Whether `follow` is between two stops, so that a signal handler may call the other methods."""
        self.is_done = False
        """A subclass sets this to end `follow` while threads are left."""
        self.unannounced: dict[int, int] = {}
        """The status of each new thread that has stopped before its parent reported it. Either can come first."""
        self._possible_parents: dict[int, set[int]] = {}
        """For some of those, the threads that may still report them."""

    def on_birth(self, parent: T, tid: int) -> T:
        """Describe a new thread or process. Neither it nor its parent runs yet."""
        raise NotImplementedError

    def on_exec(self, t: T, former_tid: int) -> None:
        """Prepare a new program before its first instruction. The thread needs a new `memory` and a new slot."""
        raise NotImplementedError

    def on_resume(self, t: T, number: int) -> int:
        """Choose the signal with which a thread goes on. number: the one that it has been sent. 0 stands for none."""
        raise NotImplementedError

    def on_end(self, t: T, status: int) -> None:
        """Clean up after a thread, which has left `threads`."""
        raise NotImplementedError

    def on_suspension(self, t: T) -> None:
        """Note that job control has stopped a thread. That lasts until `on_resume`."""

    def on_fault(self, tid: int, error: Exception) -> None:
        """Deal with an unexpected error at the stop of a thread. By default it ends `follow`."""
        raise error

    def follow(self, *, wait: bool = True) -> None:
        """Handle stops until no thread is left. Without `wait`, return as soon as no stop is pending."""
        options = tracee.WALL if wait else tracee.WALL | os.WNOHANG
        threads = self.threads
        at_filter = self.stops.at_filter
        tid = count = 0
        in_turn: list[int] = []
        while not self.is_done:
            if self.unannounced and wait:
                self._end_orphans(tid)
            count += 1
            if count >= _STOPS_PER_ROUND and count >= len(threads):
                count = 0
                in_turn = in_turn or list(threads)
            self.is_waiting = True
            try:
                tid, status = (in_turn and _next_stopped(in_turn)) or os.waitpid(-1, options)
            except ChildProcessError:
                self.is_waiting = False
                if threads and wait:  # a signal handler has added one just now
                    continue
                return
            self.is_waiting = False
            try:
                if status == _AT_FILTER:
                    at_filter(threads[tid])
                elif tid:
                    self._changed(tid, status)
                else:
                    return
            except ProcessLookupError:
                continue  # it has been killed, which its next status says
            except Exception as e:
                self.on_fault(tid, e)

    def _changed(self, tid: int, status: int) -> None:
        if not os.WIFSTOPPED(status):
            self._ended(tid, status)
            return
        number = os.WSTOPSIG(status)
        event = status >> 16
        t = self.threads.get(tid)
        if t and t.errand and event != tracee.PTRACE_EVENT_STOP:
            t.errand.renew(t)
        if t is None:
            self.unannounced[tid] = status
        elif number == tracee.AT_CALL:
            self.stops.at_call(t)
        elif event == tracee.PTRACE_EVENT_EXEC:
            self._executed(t)
        elif event in tracee.BIRTHS:
            self._forked(t)
        elif event == tracee.PTRACE_EVENT_STOP and number != signal.SIGTRAP:
            self.on_suspension(t)
            t.stay_stopped()
        elif event == tracee.PTRACE_EVENT_STOP and t.errand and not t.steps:
            self.on_resume(t, 0)
            self.stops.at_errand(t, t.errand)
        else:  # a signal; or else an event, whose SIGTRAP is only meant for the tracer
            self.stops.go_on(t, self.on_resume(t, 0 if event else number))

    def _executed(self, leader: T) -> None:
        """Any thread may call exec. It then takes the id of its process, whose first thread vanishes unreported."""
        former_tid = leader.other_thread()
        t = self.threads.pop(former_tid)
        t.tid = leader.tid
        self.threads[t.tid] = t
        leader.abandon_call()
        t.abandon_call()
        self.on_exec(t, former_tid)
        self.stops.go_on(t, 0)

    def _forked(self, parent: T) -> None:
        tid = parent.other_thread()
        status = self.unannounced.pop(tid, None)
        self._possible_parents.pop(tid, None)
        if status is None:
            try:
                found, first = os.waitpid(tid, tracee.WALL | os.WNOHANG)
            except ChildProcessError:  # the child has been killed, and its end was reported before its birth
                parent.run()
                return
            status = first if found else None
        try:
            self.threads[tid] = self.on_birth(parent, tid)
        except ProcessLookupError:  # the parent has been killed just now, and nothing would ever start the child
            kill(tid)
            raise
        if parent.errand:  # a new process has inherited what the errand is to change, and needs its own
            is_process = status_field(tid, b'Tgid') == tid
            errand = InjectedSequence(parent.errand.steps_of) if is_process else parent.errand
            errand.add(self.threads[tid])
        parent.run()
        if status is not None:
            self._changed(tid, status)

    def _ended(self, tid: int, status: int) -> None:
        self.unannounced.pop(tid, None)
        self._possible_parents.pop(tid, None)
        t = self.threads.pop(tid, None)
        if t is None:
            return
        t.abandon_call()
        for child in self.unannounced:  # a parent that is killed in a fork never reports its child
            if not {status_field(child, b'Tgid'), status_field(child, b'PPid')} & self.threads.keys():
                kill(child)
        self.on_end(t, status)

    def _end_orphans(self, reporter: int) -> None:
        """Kill the new processes that nobody will report. reporter: the thread of the latest status.

        An orphan that a traced process has adopted looks like a child that this one is about to report. But the next
        status of a real parent is the birth. So each thread that is awake is made to give a status.
        """
        for parents in self._possible_parents.values():
            parents.discard(reporter)
        if os.waitid(os.P_ALL, 0, os.WEXITED | os.WSTOPPED | os.WNOHANG | os.WNOWAIT | tracee.WALL):
            return  # most likely that is the report
        for child in self.unannounced:
            if status_field(child, b'Tgid') != child:
                continue  # a thread is killed together with its parent
            if child not in self._possible_parents:
                self._possible_parents[child] = awake_threads(status_field(child, b'PPid')) & self.threads.keys()
                for tid in self._possible_parents[child]:
                    self.threads[tid].interrupt()
            if not self._possible_parents[child]:
                kill(child)


def _next_stopped(tids: list[int]) -> tuple[int, int] | None:
    """Take threads from a list until one has a status, and return its id and that status."""
    while tids:
        try:
            tid, status = os.waitpid(tids.pop(), tracee.WALL | os.WNOHANG)
        except ChildProcessError:  # it has called exec, and so taken the id of its process
            continue
        if tid:
            return tid, status
    return None


def kill(tid: int) -> None:
    """Kill the process of a thread, unless it has ended."""
    with contextlib.suppress(ProcessLookupError):
        os.kill(tid, signal.SIGKILL)
