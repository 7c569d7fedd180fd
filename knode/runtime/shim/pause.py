"""Process 1 of a PID namespace that a pod's containers share.

The shim cannot be that process, because it has the machine's files, and SYS_PTRACE leads to them through /proc/1/root.
This one has an empty root directory, no capability, and no descriptor but a pipe to the shim.
Source: pid_namespaces(7), "Ptrace access mode checking" in ptrace(2).
"""

import contextlib
import os
import signal
from typing import NamedTuple, NoReturn

from knode.node.linux import host, kernel
from knode.runtime.shim import keyrings, rootfs
from knode.runtime.shim.client import RECEIVE_BYTES


class Pause(NamedTuple):
    """The shim's end of that process."""

    host_pid: int
    """Its pid in the machine's PID namespace."""
    namespace: int
    """A descriptor of its PID namespace."""
    reaped: int
    """A pipe that gets a byte when it has reaped orphans, and that ends with it."""

    def close(self) -> None:
        os.close(self.namespace)
        os.close(self.reaped)


def start() -> Pause:
    """Fork the first process of the caller's new PID namespace, and wait until it has left the machine.

    Raises OSError.
    """
    reaped, report = os.pipe2(os.O_CLOEXEC)
    with contextlib.ExitStack() as on_failure:
        on_failure.callback(os.close, reaped)
        try:
            if os.fork() == 0:
                _run(report)
        finally:
            os.close(report)
        answer = os.read(reaped, RECEIVE_BYTES).decode(errors='replace')
        if not answer.isdecimal():
            raise OSError(0, answer or 'its first process was killed')
        namespace = os.open('/proc/self/ns/pid_for_children', os.O_RDONLY | os.O_CLOEXEC)
        on_failure.pop_all()
    return Pause(int(answer), namespace, reaped)


def _run(report: int) -> NoReturn:
    try:
        host_pid = os.readlink('/proc/self')
        _leave_machine(report)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGCHLD])
        os.write(report, host_pid.encode())
        os.set_blocking(report, False)
        while True:
            signal.sigwait([signal.SIGCHLD])
            with contextlib.suppress(ChildProcessError):  # none is left
                while os.waitpid(-1, os.WNOHANG)[0]:
                    continue
            with contextlib.suppress(BlockingIOError):  # the shim has yet to read the earlier bytes
                os.write(report, b'.')
    except OSError as e:
        os.write(report, str(e.strerror).encode())
    finally:
        os._exit(1)


def _leave_machine(report: int) -> None:
    os.setsid()
    host.write_file('/proc/self/comm', 'pause')
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)
    kernel.mount('tmpfs', '/dev', 'tmpfs', rootfs.INERT, 'mode=755')
    rootfs.pivot('/dev')
    kernel.set_read_only('/', value=True, recursive=False)
    os.closerange(0, 3)
    kernel.close_descriptors(but=[report])
    keyrings.leave(privileged=False)
    kernel.drop_capabilities()
    host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
    host.prctl(host.PR_SET_DUMPABLE, 0)  # its memory is a copy of the shim's
