"""Gives each process of a container the user that it switches to, on a node that has one user id.

A thread that changes its ids is traced from that call on. The shim keeps the ids that it has asked for, and puts them
into the results of its calls. As soon as the change is final, the shim has the thread enter a user namespace with these
ids (`users`) and stops tracing: from then on the kernel gives the right answers at no cost. The kernel lets only a
process with one thread do that, so one with several, such as gosu, is traced until its next exec.

The shim cannot trace a process under a debugger, with `kernel.yama.ptrace_scope=3`, or where a sandbox around the agent
uses seccomp notifications itself. The pod then gets the warning UserNotSwitched.
"""

import contextlib
import errno
import os
import select
import signal
import struct
from collections.abc import Callable, Generator

from kcore.tracing import system, tracee
from kcore.tracing.syscalls import AARCH64, SYSCALL_NAMES
from kcore.tracing.system import SO_PEERCRED
from kcore.tracing.tracee import Tracee
from knode.node.linux import credentials, host, kernel
from knode.node.linux.credentials import Credentials
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.single_user import Notification
from knode.runtime.shim.stepping import Stepped, Stop
from knode.runtime.shim.users import Users

TRACED_CALLS_MAX = 5000
"""Most system calls of a process that are traced. It then sees its former ids again, and its pod gets a warning."""
PART_OF_SWITCH = frozenset((
    *credentials.CALLS, 'getuid', 'geteuid', 'getresuid', 'getgid', 'getegid', 'getresgid', 'setgroups', 'capget',
    'capset', 'prctl', 'getpid', 'gettid',
))  # fmt: skip
"""Calls that do not end a switch: setpriv changes its user, raises its capabilities, and then changes its group."""
_OWNER = 24 if AARCH64 else 28
OWNER_PLACES = {
    'stat': (1, _OWNER),
    'lstat': (1, _OWNER),
    'fstat': (1, _OWNER),
    'newfstatat': (2, _OWNER),
    'statx': (4, 20),
}
"""Call → the argument that points to its result, and the offset of the owner and group in that."""
_PR_SET_SECCOMP = 22
_PR_CAP_AMBIENT = 47
_RAISE = 2
_CAPABILITY_VERSION = 0x20080522
_PEER = struct.Struct('=iII')

Complain = Callable[[str], None]


class Budget:
    """The calls that may still be traced. The threads of a process share it, and so do their children."""

    def __init__(self, process: str) -> None:
        self.process = process
        self.calls = TRACED_CALLS_MAX


class Thread(Stepped):
    def __init__(self, tid: int, shown: Credentials, budget: Budget, complain: Complain) -> None:
        super().__init__(tid)
        self.shown = self.ids = shown
        """The ids that the kernel shows, and those that the thread has asked for."""
        self.budget = budget
        self.complain = complain
        self.raised = False
        """Whether it has set its capabilities since it changed its user, which clears them."""
        self.executed = False
        self.crowded = False
        """Whether its process is known to have other threads."""
        self.entering = -1
        """The namespace that the shim is having it enter."""
        self.script: Generator[None, Stop]


class Switches:
    def __init__(self, loop: Loop, users: Users) -> None:
        self._loop = loop
        self._users = users
        self._threads: dict[int, Thread] = {}
        self._unannounced: set[int] = set()
        """New threads that have stopped before their parents reported them."""

    def serve(self, listener: int, complain: Complain) -> None:
        """Answer the notifications of a filter until its last process has ended. complain: gets why a switch failed."""

        def ready(events: int) -> None:
            if events & select.POLLIN:
                with contextlib.suppress(FileNotFoundError, ProcessLookupError):  # interrupted or killed meanwhile
                    self._answer(Notification(listener), complain)
            else:
                self._loop.unwatch(listener)
                os.close(listener)

        self._loop.watch(listener, ready)

    # --- notifications

    def _answer(self, asked: Notification, complain: Complain) -> None:
        thread = self._threads.get(asked.tid)
        entering = thread.entering if thread else -1
        try:
            if asked.call == 'getsockopt':
                self._name_peer(asked)
            elif asked.call == 'setns':
                asked.leave_to_kernel() if entering >= 0 else asked.answer(error=errno.EPERM)
            elif entering >= 0:
                asked.answer(asked.give(entering))
            else:
                self._change(asked, thread, complain)
        except OSError, ValueError:  # no Unix socket, a peer outside the pod, a caller without ids or descriptors
            asked.leave_to_kernel()

    def _ids(self, tid: int) -> Credentials:
        thread = self._threads.get(tid)
        return thread.ids if thread else Credentials.of(*self._users.shown(tid))

    def _change(self, asked: Notification, thread: Thread | None, complain: Complain) -> None:
        old = self._ids(asked.tid)
        status = self._users.status(asked.tid)
        cleared = thread and old.uids.effective not in {0, thread.shown.uids.effective} and not thread.raised
        try:
            new = old.after(asked.call, asked.arguments, 0 if cleared else int(status['CapEff'], 16))
        except OSError as e:
            asked.answer(error=e.errno or errno.EPERM)
            return
        if thread:
            asked.answer()
            thread.raised = thread.raised and new.uids == old.uids
            thread.ids = new
        elif new == old:
            asked.answer()
        else:
            budgets = (t.budget for t in self._threads.values() if t.budget.process == status['Tgid'])
            thread = Thread(asked.tid, old, next(budgets, None) or Budget(status['Tgid']), complain)
            try:
                thread.seize()  # it makes the call again, and is then known
            except PermissionError:
                if new.uids != old.uids:
                    complain(_failure(status, new, 'the kernel does not let the node trace it'))
                asked.answer()
            else:
                self._add(thread)

    def _name_peer(self, asked: Notification) -> None:
        """Answer SO_PEERCRED with the ids that the peer sees for itself. The kernel would answer with the caller's."""
        fd, _, _, result, length = asked.arguments[:5]
        caller = self._users.status(asked.tid)
        peer, uid, _ = _PEER.unpack(kernel.socket_option(int(caller['Tgid']), fd, SO_PEERCRED, _PEER.size))
        ids = self._ids(peer)
        room = int.from_bytes(system.read_memory(asked.tid, length, 4), 'little')
        if uid != os.geteuid() or ids == self._ids(asked.tid) or room != _PEER.size:
            asked.leave_to_kernel()
            return
        visible = self._users.namespace_of(peer, 'pid') == self._users.namespace_of(asked.tid, 'pid')
        pid = int(self._users.status(peer)['NSpid'].split()[-1]) if visible else 0
        system.write_memory(asked.tid, result, _PEER.pack(pid, ids.uids.effective, ids.gids.effective))
        asked.answer()

    # --- traced threads

    def _add(self, thread: Thread) -> None:
        self._threads[thread.tid] = thread
        thread.script = self._follow(thread)
        next(thread.script)

    def ended(self, tid: int) -> None:
        thread = self._threads.pop(tid, None)
        if thread:
            thread.script.close()
        self._unannounced.discard(tid)

    def stopped(self, tid: int, status: int) -> None:
        """Handle a stop that waitpid has reported, and let the thread go on."""
        number = os.WSTOPSIG(status)
        event = status >> 16
        with contextlib.suppress(ProcessLookupError, FileNotFoundError, ChildProcessError):  # killed meanwhile
            if event == tracee.PTRACE_EVENT_EXEC:  # the thread has taken the id of its process
                self._threads[tid] = moved = self._threads.pop(Tracee(tid).other_thread())
                moved.ids = moved.ids.after_exec()
                moved.tid = tid
                moved.executed = True
                moved.crowded = False
                moved.raised = False
            thread = self._threads.get(tid)
            if thread is None:
                self._unannounced.add(tid)
            elif number == tracee.AT_CALL:
                self._step(thread)
            elif event == tracee.PTRACE_EVENT_STOP and number != signal.SIGTRAP:
                thread.stay_stopped()
            else:
                if event in tracee.BIRTHS:
                    self._adopt(thread.other_thread(), thread)
                thread.resume(0 if event else number)

    def _adopt(self, tid: int, parent: Thread) -> None:
        with contextlib.suppress(ProcessLookupError, ChildProcessError):
            if tid in self._unannounced or os.WIFSTOPPED(os.waitpid(tid, tracee.WALL)[1]):
                self._unannounced.discard(tid)
                child = Thread(tid, parent.shown, parent.budget, parent.complain)
                child.ids = parent.ids
                child.raised = parent.raised
                self._add(child)
                child.resume()

    def _step(self, thread: Thread) -> None:
        try:
            thread.script.send(thread.stop())
        except StopIteration:
            del self._threads[thread.tid]
            thread.release()
        else:
            thread.resume()

    def _follow(self, t: Thread) -> Generator[None, Stop]:
        """What happens at the calls of a thread. The tracing ends when this returns."""
        why = 'it has several threads, or has kept the right to switch back'
        try:
            while t.budget.calls > 0:
                entry = yield
                if not entry.entering:
                    continue
                if not entry.native:
                    why = 'it is a 32-bit program'
                    break
                call = SYSCALL_NAMES.get(entry.value, '')
                confines = call == 'prctl' and entry.arguments[0] == _PR_SET_SECCOMP  # its filter may forbid setns
                if call not in PART_OF_SWITCH or confines or t.budget.calls == 1:
                    if t.ids == t.shown:
                        return
                    if t.ids.final and (t.executed or t.ids.uids != t.shown.uids) and not t.crowded:
                        status = self._users.status(t.tid)
                        if status['Threads'] == '1':
                            yield from self._settle(t, entry, status)
                            return
                        t.crowded = True
                t.budget.calls -= 1
                if (yield).value >= 0:
                    _correct(t, call, entry)
        except OSError as e:
            why = str(e.strerror).lower()
        if t.ids.uids != t.shown.uids:
            with contextlib.suppress(OSError):
                t.complain(_failure(self._users.status(t.tid), t.ids, why))

    def _settle(self, t: Thread, entry: Stop, status: dict[str, str]) -> Generator[None, Stop]:
        """Have the thread enter the namespace with its new ids. Raises OSError."""
        t.entering = os.dup(self._users.for_thread(t.tid, t.ids.uids.effective, t.ids.gids.effective))
        try:
            yield from t.postpone(entry)
            result = fd = yield from t.make_call('setuid', -1)  # the answer to a notification can bring a descriptor
            if fd >= 0:
                result = yield from t.make_call('setns', fd, kernel.CLONE_NEWUSER)
                yield from t.make_call('close', fd)
            if result == 0:
                yield from _limit_capabilities(t, entry.stack, status)
            t.catch_up()
        finally:
            os.close(t.entering)
        if result:
            raise OSError(-result, os.strerror(-result))


def _limit_capabilities(t: Thread, stack: int, status: dict[str, str]) -> Generator[None, Stop]:
    """Take back the capabilities that entering a namespace gives. Source: capabilities(7)."""
    bounding, permitted, effective, inheritable, ambient = (
        int(status[f'Cap{name}'], 16) for name in ('Bnd', 'Prm', 'Eff', 'Inh', 'Amb')
    )
    if t.ids.uids.effective and not t.raised:
        permitted, effective = (ambient, ambient) if t.executed else (permitted, 0)
    for number in host.CAPABILITIES:
        if not bounding >> number & 1:
            yield from t.make_call('prctl', host.PR_CAPBSET_DROP, number)
    halves = (
        part >> shift & 0xFFFFFFFF for shift in (0, 32) for part in (effective, permitted, inheritable & bounding)
    )
    arguments = struct.pack('8I', _CAPABILITY_VERSION, 0, *halves)
    borrowed = system.read_memory(t.tid, stack, len(arguments))
    system.write_memory(t.tid, stack, arguments)
    yield from t.make_call('capset', stack, stack + 8)
    system.write_memory(t.tid, stack, borrowed)
    for number in host.CAPABILITIES:
        if ambient >> number & 1:
            yield from t.make_call('prctl', _PR_CAP_AMBIENT, _RAISE, number)


def _correct(t: Thread, call: str, entry: Stop) -> None:
    """Put the thread's ids into the result of a call that has succeeded."""
    ids = t.ids.uids if call.endswith('uid') else t.ids.gids
    if call in {'getuid', 'getgid', 'geteuid', 'getegid'}:
        t.set_result(ids.effective if call.startswith('gete') else ids.real)
    elif call in {'getresuid', 'getresgid'}:
        for address, number in zip(entry.arguments, ids, strict=False):
            system.write_memory(t.tid, address, struct.pack('I', number))
    elif call in OWNER_PLACES and t.crowded:
        argument, offset = OWNER_PLACES[call]
        owner = struct.pack('II', t.ids.uids.effective, t.ids.gids.effective)
        system.write_memory(t.tid, entry.arguments[argument] + offset, owner)
    elif call == 'capset':
        t.raised = True


def _failure(status: dict[str, str], wanted: Credentials, why: str) -> str:
    return f'{status["Name"]} has switched to user {wanted.uids.effective}, but keeps seeing its former user: {why}'
