"""Process identity, and the state that a new process inherits from its parent."""

import contextlib
import ctypes
import os
import re
import select
import signal
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any, Literal

import orjson
import psutil

from kcore.env import Env
from knode.node.linux.host import read_file, start_ticks
from kubeling.cluster.forks import prctl
from kubeling.cluster.settings.layout import Layout

PR_SET_NAME = 15
GRACE_S = 5.0
"""The time that the processes of `stop_trees` have to end."""
POLL_S = 0.01
"""The interval at which processes are polled. Old kernels and some sandboxes have no pidfd."""
SUPERVISOR_PID_FILE = re.compile(r'(?P<data>.*)/run/(?P<name>supervisor|server-\d+)\.pid(?P<gone> \(deleted\))?')
"""The path of a supervisor's pid file, as the kernel reports it while the file is open."""
STOPPING = 'stopping'
"""The name of a supervisor's process once it has begun to stop. A name needs neither the data directory nor a disk."""


def pid_file_content(pid: int, pid_file: Path | None = None, **more: object) -> bytes:
    """The content of a process's pid file. Raises OSError if the folder of `pid_file` is missing.

    `ticks`, the start time in clock ticks since boot, tells the process from a later one with its number, whatever the
    clock does. So does `hash` on systems without /proc: psutil hashes the start time that the kernel has stored, while
    `create_time` follows corrections of the clock.
    `folder` tells the pid file from a copy of it. `more` are further fields.
    """
    process = psutil.Process(pid)
    known = {'pid': pid, 'ticks': start_ticks(pid), 'hash': hash(process), **more}
    return orjson.dumps({**known, 'folder': _names_of(pid_file.parent)} if pid_file else known)


def _names_of(folder: Path) -> list[str]:
    """A folder's inode and its path. A copy has neither.

    One alone would not do: a move changes the path, and some file systems have no stable inode numbers.
    """
    found = folder.stat()
    return [f'{found.st_dev}:{found.st_ino}', folder.resolve().as_uri()]


def running_process(layout: Layout, component: str, env: Env) -> psutil.Process | None:
    """The live process of a component."""
    return process_of_pid_file(layout.pid_file(component), env)


def state_of(layout: Layout, component: str, env: Env) -> Literal['running', 'frozen', 'down']:
    """The state of a component's process."""
    process = running_process(layout, component, env)
    with contextlib.suppress(psutil.NoSuchProcess):
        if process:
            return 'frozen' if process.status() == psutil.STATUS_STOPPED else 'running'
    return 'down'


def process_of_pid_file(pid_file: Path, env: Env) -> psutil.Process | None:
    """The live process that a pid file names. A copy of a pid file names none."""
    try:
        text = env.disk.read(pid_file)
        process = identified(text)
        return None if process is None or _is_copy(pid_file, orjson.loads(text)) else process
    except FileNotFoundError:
        return None


def _is_copy(pid_file: Path, known: dict[str, Any]) -> bool:
    return 'folder' in known and set(_names_of(pid_file.parent)).isdisjoint(known['folder'])


def identified(text: bytes) -> psutil.Process | None:
    """The live process that has this `pid_file_content`."""
    try:
        known = orjson.loads(text)
        found = psutil.Process(known['pid'])
        return found if _is(found, known) else None
    except FileNotFoundError, ValueError, KeyError, TypeError, psutil.Error:
        return None


def _is(process: psutil.Process, known: dict[str, Any]) -> bool:
    if sys.platform != 'linux':
        return process.status() != psutil.STATUS_ZOMBIE and hash(process) == int(known['hash'])
    return known['ticks'] != 0 and start_ticks(process.pid) == int(known['ticks'])


def wait_for_exit(processes: Iterable[psutil.Process], timeout_s: float) -> list[psutil.Process]:
    """Wait for the processes to end; returns those that still run after `timeout_s`.

    A zombie has ended. `psutil.wait_procs` would wait for it, and PID 1 of a CI container reaps late or never.
    """
    clock = Env.real().clock
    deadline = clock.monotonic() + timeout_s
    left = []
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            while process.is_running() and (process.status() != psutil.STATUS_ZOMBIE or process.num_threads() > 1):
                if clock.monotonic() >= deadline:
                    left.append(process)
                    break
                select.select([], [], [], POLL_S)
    return left


def stop_trees(roots: Iterable[psutil.Process], number: signal.Signals) -> list[psutil.Process]:
    """Signal the processes and their descendants. Returns those that still run after GRACE_S."""
    found: dict[psutil.Process, None] = {}
    for root in roots:
        with contextlib.suppress(psutil.Error):
            if root not in found:
                found |= dict.fromkeys([root, *root.children(recursive=True)])
    for process in found:
        with contextlib.suppress(psutil.Error):
            process.send_signal(number)
    return wait_for_exit(found, GRACE_S)


def redirect(log: Path) -> None:
    """Redirect standard input to /dev/null, and append output and errors to a file."""
    while (null := os.open(os.devnull, os.O_RDWR)) <= 2:  # the person's shell may have closed some of the three
        pass
    os.dup2(null, 0)
    os.close(null)
    fd = os.open(log, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600)
    os.dup2(fd, 1)
    os.dup2(fd, 2)
    os.close(fd)


def name_oneself(name: str) -> None:
    """Set the name that `top` shows of this process."""
    prctl(PR_SET_NAME, ctypes.c_char_p(name.encode()))


def call_oneself(name: str, data: Path) -> None:
    """Set what `ps`, `top` and `pgrep -f` show of this process. A fork would keep its parent's command line."""
    name_oneself(name)
    with contextlib.suppress(OSError, ValueError):
        first, end = map(int, read_file('/proc/self/stat').rpartition(b')')[2].split()[45:47])
        title = os.fsencode(f'{name} --data-dir {data}')[: end - first - 1]
        ctypes.memmove(first, title.ljust(end - first, b'\0'), end - first)
