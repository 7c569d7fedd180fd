"""Finds out whether this machine lets a process trace another one through a seccomp filter."""

from __future__ import annotations

import contextlib
import os
import signal
import sys

from knode.node.linux import host
from knode.runtime.shim import kernel, seccomp, tracing


def refusal() -> str:
    """Why no container can be traced here; empty if one can."""
    if sys.platform != 'linux' or os.uname().machine not in {'x86_64', 'aarch64'}:
        return 'tracing needs Linux on x86-64 or aarch64'
    waiting, start = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.close(start)
            os.read(waiting, 1)
            host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
            kernel.filter_calls(seccomp.program(seccomp.answer(['umask'], seccomp.TRACE), foreign=seccomp.ALLOW))
            os.umask(0)
        finally:
            os._exit(0)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(os.close, waiting)
        cleanup.callback(os.close, start)
        cleanup.callback(os.waitpid, pid, 0)
        cleanup.callback(os.kill, pid, signal.SIGKILL)
        try:
            tracing.Tracee(pid).seize_filtered()
            os.close(os.open(f'/proc/{pid}/mem', os.O_RDWR))
        except OSError as e:
            return f'ptrace is refused: {str(e.strerror).lower()}'
        os.write(start, b'.')
        found = os.waitid(os.P_PID, pid, os.WEXITED | os.WSTOPPED | os.WNOWAIT)
        return '' if found and found.si_code == os.CLD_TRAPPED else 'seccomp filters are refused'
