"""Runs one of Kubeling's own programs outside the filter that its caller has.

Under the filter a program could not run pods: the filter overrules a tracer, the kernel allows no second one with a
listener, and `newuidmap` gains no privileges. So `leave` has the guard's process start the same program again, and
stays behind as its stand-in. `serve` is that program's parent.
"""

import contextlib
import fcntl
import os
import sys
from typing import Any, NoReturn

from kcore.covers import COVER_VARIABLE
from kubeling.guard.addresses import door

_NOT_STARTED = 126
_SIGNAL_EXIT_BASE = 128
_PARENT_VARIABLE = 'KUBELING_STAND_IN_PARENT'

_inherited: dict[str, int] = {}


def leave() -> None:
    """Do not return if this process runs under the filter. Call it before the program has done anything."""
    if _PARENT_VARIABLE in os.environ:
        _inherited['parent'] = int(os.environ.pop(_PARENT_VARIABLE))
    way = door.of_filter() if door.is_own_program(sys.orig_argv) else None
    if way is None:
        return
    import signal  # noqa: PLC0415 — few processes get here

    umask = os.umask(0)
    os.umask(umask)
    folder = os.open('.', os.O_PATH)
    numbers = [number for number in map(int, os.listdir('/proc/self/fd')) if _is_inherited(number)]
    environment = {**os.environ, _PARENT_VARIABLE: str(os.getppid())}
    program = {'argv': [sys.executable, *sys.orig_argv[1:]], 'env': environment, 'umask': umask}
    door.send(way, ['outside'])
    door.send(way, {**program, 'group': os.getpgrp(), 'numbers': numbers}, [folder, *numbers])
    pid = door.receive(way)
    from_keys = {signal.SIGINT, signal.SIGQUIT}
    is_beside = os.isatty(0) and os.getsid(0) == os.getsid(pid)  # then it gets the keys of the terminal itself

    def forward(number: int, _: object) -> None:
        if not (is_beside and number in from_keys):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)

    for number in (*from_keys, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, forward)
    code = os.waitstatus_to_exitcode(door.receive(way))
    os._exit(code if code >= 0 else _SIGNAL_EXIT_BASE - code)


def parent() -> int:
    """The process that has started this program, or else its stand-in."""
    return _inherited.get('parent') or os.getppid()


def _is_inherited(descriptor: int) -> bool:
    try:
        return os.get_inheritable(descriptor)
    except OSError:  # that of the listing
        return False


def serve() -> None:
    """Run the program that the door at standard input asks for. If the door closes, it is killed with its own group."""
    import select  # noqa: PLC0415 — `leave` must not pay for these
    import signal  # noqa: PLC0415
    import socket  # noqa: PLC0415

    from kcore import linux  # noqa: PLC0415

    way = socket.socket(fileno=0)
    descriptors: list[int] = []
    program = door.receive(way, descriptors)
    pid = os.fork()
    if not pid:
        signal.pthread_sigmask(signal.SIG_SETMASK, ())
        _become(program, *descriptors)
    for descriptor in descriptors:
        os.close(descriptor)
    with contextlib.suppress(OSError):  # the stand-in has gone, which the next line finds too
        door.send(way, pid)
    if way.fileno() in select.select([way.fileno(), linux.open_process(pid)], [], [])[0]:
        (os.killpg if os.getsid(pid) == pid else os.kill)(pid, signal.SIGKILL)
    door.send(way, os.waitpid(pid, 0)[1])


def _become(program: dict[str, Any], folder: int, *descriptors: int) -> NoReturn:
    try:
        os.fchdir(folder)
        os.umask(program['umask'])
        try:
            os.setpgid(0, program['group'])
        except PermissionError:  # the stand-in has a session of its own
            os.setsid()
        above = max(2, folder, *descriptors, *program['numbers']) + 1
        copies = [fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, above) for descriptor in descriptors]
        os.closerange(0, above)
        for copy, number in zip(copies, program['numbers'], strict=True):
            os.dup2(copy, number)
        cover = {name: os.environ[name] for name in os.environ.keys() & {COVER_VARIABLE}}  # also after `env -i`
        os.execve(program['argv'][0], program['argv'], program['env'] | cover)  # noqa: S606 — the stand-in's own
    finally:
        os._exit(_NOT_STARTED)
