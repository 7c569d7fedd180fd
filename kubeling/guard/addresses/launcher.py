"""Starts the child processes of this one under the filter, while it has a cluster with private addresses.

A filter belongs to one thread and to all that this starts. So one thread has it, and starts the processes for all
others. A process that runs under a filter itself gives its clusters to the process behind that one.
"""

import _posixsubprocess
import os
import shutil
import signal
import socket
import stat
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future
from contextvars import copy_context
from functools import cache, partial
from operator import methodcaller
from queue import SimpleQueue
from typing import Any

from kubeling.guard.addresses import door, doorman, routing, threads
from kubeling.guard.addresses.targets import Target
from kubeling.guard.connections import environment_as_text, wrap

SETUID_VARIABLE = 'KUBELING_ALLOW_SETUID'
"""The variable with which a process starts without the filter."""
_PRIVILEGES = stat.S_ISUID | stat.S_ISGID


class _State:
    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.listener: Future[int] | None = None
        """The filter's descriptor, once a process has needed it; -1 if the machine allows no filter."""
        self.work: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self.outer: socket.socket | None = None
        """The door that has this process's clusters."""
        self.rules: Sequence[bytes] = ()
        """Those of `add_calls`."""
        self.answer: Callable[[Any], None] = methodcaller('leave_to_kernel')


_state = _State()


@cache
def install() -> None:
    """Wrap the functions that start processes. Call it before other wrappers, which expect their caller's thread."""
    if sys.platform == 'linux':
        wrap(_posixsubprocess, 'fork_exec', _fork_exec)
        wrap(subprocess, '_fork_exec', _fork_exec)
        for name in ('posix_spawn', 'posix_spawnp'):
            wrap(os, name, _spawn)
        wrap(os, 'system', _system)
        os.register_at_fork(after_in_child=_forget)


def _forget() -> None:
    """A fork has none of the threads. With a copy of the listener it would let calls hang once its parent has ended."""
    global _state  # noqa: PLW0603
    if _state.listener and _state.listener.done() and _state.listener.result() >= 0:
        os.close(_state.listener.result())
    if _state.outer:
        _state.outer.close()
    _state = _State()


def set_targets(targets: Sequence[Target]) -> None:
    """Guard the addresses of these clusters from now on, the newest last."""
    install()
    with _state.lock:
        if targets and not _state.outer:
            _state.outer = door.of_filter()
        if _state.outer:
            door.ask(_state.outer, 'targets', targets)
        else:
            routing.set_targets(None, targets)


def add_calls(rules: Sequence[bytes], answer: Callable[[Any], None]) -> None:
    """Filter the child processes from now on, and let a function answer further calls. None may have started yet."""
    install()
    _state.rules = rules
    _state.answer = answer


def _is_filtering() -> bool:
    return bool(_state.rules) or routing.has_targets()


def new_door() -> socket.socket | None:
    """A door for a monitor, which checks its command's connections itself; None if no addresses are guarded."""
    return door.of_filter() or (doorman.new_door() if sys.platform == 'linux' and routing.has_targets() else None)


def is_filtered() -> bool:
    """Whether this process runs under a filter. It then cannot try out the sandboxes, which its agents can use."""
    way = door.of_filter()
    if way:
        way.close()
    return way is not None


def _fork_exec(start: Callable[..., int], *args: Any) -> int:
    argv, programs, _, _, cwd, pairs, *_ = args
    if _is_filtering():
        environment = os.environ if pairs is None else dict(pair.partition(b'=')[::2] for pair in pairs)
        candidates = (os.path.join(os.fsdecode(cwd or ''), os.fsdecode(program)) for program in programs)
        if _needs_filter(argv or programs, next(filter(os.path.isfile, candidates), ''), environment):
            return _filtered(partial(start, *args))
    return start(*args)


def _spawn(spawn: Callable[..., int], path: Any, argv: Any, env: Any, **options: Any) -> int:
    start = partial(spawn, path, argv, env, **options)
    if _is_filtering() and _needs_filter(argv, shutil.which(path) or '', os.environ if env is None else env):
        return _filtered(start)
    return start()


def _system(system: Callable[[Any], int], command: Any) -> int:
    if not (_is_filtering() and _needs_filter(['sh'], '', os.environ)):
        return system(command)
    result: Future[int] = Future()  # it waits for the command, so it needs a thread of its own
    _filtered(partial(threads.start, _task(partial(system, command), result)))
    return result.result()


def _needs_filter(words: Sequence[Any], program: str | bytes, environment: Mapping[Any, Any]) -> bool:
    argv = [os.fsdecode(word) for word in words]
    if not argv or door.is_own_program(argv) or doorman.is_outside(argv):
        return False
    return not (environment_as_text(environment).get(SETUID_VARIABLE) or gains_privileges(os.fsdecode(program)))


def gains_privileges(program: str) -> bool:
    """Whether the filter would break a program. Each snap is a link to `snap`, which starts such a one."""
    if not os.path.isfile(program):
        return False
    return bool(os.stat(program).st_mode & _PRIVILEGES) or os.path.basename(os.path.realpath(program)) == 'snap'


def _filtered[T](start: Callable[[], T]) -> T:
    """Call a function on the thread that has the filter."""
    with _state.lock:
        if _state.listener is None:
            from kubeling.guard.addresses import calls  # noqa: PLC0415 — Linux only

            _state.listener = Future()
            threads.start(_launch, partial(calls.install, *_state.rules), _state.listener, _state.work)
            if _state.listener.result() >= 0:
                threads.start(calls.serve, _state.listener.result(), _state.answer)
    result: Future[T] = Future()
    _state.work.put(_task(start, result))
    return result.result()


def _task[T](function: Callable[[], T], result: Future[T]) -> Callable[[], None]:
    """A function for another thread, with the caller's context and the signal mask that a child is to inherit."""
    context = copy_context()
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, ())

    def run() -> None:
        before = signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        try:
            result.set_result(context.run(function))
        except BaseException as e:
            result.set_exception(e)
        finally:
            signal.pthread_sigmask(signal.SIG_SETMASK, before)

    return run


def _launch(add_filter: Callable[[], int], listener: Future[int], work: SimpleQueue[Callable[[], None]]) -> None:
    try:
        listener.set_result(add_filter())
    except OSError as e:
        listener.set_result(-1)
        if routing.has_targets():
            notice = f"kubeling: the cluster's addresses are not guarded in child processes: {e.strerror}."
            print(notice, file=sys.stderr)
    while True:
        work.get()()
