"""Finds out whether this machine lets a process trace another one through a seccomp filter."""

import os
import signal
import sys

from kcore.tracing import seccomp, system, tracee


def why_not_traceable() -> str:
    """Why no container can be traced here; empty if one can."""
    if sys.platform != 'linux' or os.uname().machine not in {'x86_64', 'aarch64'}:
        return 'tracing needs Linux on x86-64 or aarch64'
    waiting, start = os.pipe()
    pid = os.fork()
    if pid == 0:
        try:
            os.close(start)
            os.read(waiting, 1)
            system.call('prctl', system.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)
            seccomp.install(
                seccomp.build_filter(seccomp.filter_rule(['connect'], seccomp.TRACE), foreign=seccomp.ALLOW)
            )
            system.call('connect', -1, 0, 0)  # an outer filter with a listener for it would overrule the tracer
        finally:
            os._exit(0)
    why = ''
    try:
        tracee.Tracee(pid).seize_filtered()
        os.close(os.open(f'/proc/{pid}/mem', os.O_RDONLY))
    except OSError as e:
        why = f'ptrace is refused: {str(e.strerror).lower()}'
    os.write(start, b'.')
    os.close(start)
    os.close(waiting)
    if not os.WIFSTOPPED(os.waitpid(pid, 0)[1]):
        return why or 'seccomp filters are refused or overruled'
    os.kill(pid, signal.SIGKILL)
    os.waitpid(pid, 0)
    return why
