"""Asks the kernel to run a latency-critical thread soon after it wakes up.

It also lowers the nice value, which needs root or a sufficient `RLIMIT_NICE`. A process that leads its session does the
same for the session's autogroup.

Source: sched_setattr(2), sched(7) and Linux's Documentation/scheduler/sched-eevdf.rst.
"""

import contextlib
import os
import struct
import sys

NICE = -10
SLICE_NS = 100_000
"""The time slice to ask for. Linux 6.12 and later honour it, and it needs no privilege."""
_SCHED_SETATTR = {'x86_64': 314, 'aarch64': 274, 'riscv64': 274}
"""System call numbers: glibc has a wrapper only since 2.41."""
_SCHED_ATTR = struct.Struct('=IIQiIQQQ')
"""The layout of struct sched_attr: size, policy, flags, nice, priority, runtime, deadline, period."""


def prefer_latency() -> None:
    """Ask for prompt scheduling of this thread and its new threads. The operator's policy and nice value are kept.

    A short time slice needs no privilege and gives no larger share of the CPU. Since Linux 6.12 it lets a waking thread
    preempt threads with longer slices; older kernels ignore it. A refusal, as by a seccomp filter, is harmless.
    """
    if sys.platform != 'linux' or os.sched_getscheduler(0) != os.SCHED_OTHER:
        return
    if os.nice(0) == 0:
        _raise_priority()
    number = _SCHED_SETATTR.get(os.uname().machine)
    if number is not None and sys.maxsize > 1 << 32:
        import ctypes  # noqa: PLC0415 — most components never get here

        attributes = _SCHED_ATTR.pack(_SCHED_ATTR.size, os.SCHED_OTHER, 0, os.nice(0), 0, SLICE_NS, 0, 0)
        ctypes.CDLL(None).syscall(number, 0, attributes, 0)


def _raise_priority() -> None:
    """Lower the nice value, which needs CAP_SYS_NICE or RLIMIT_NICE. With autogroups, sessions compete by their own."""
    with contextlib.suppress(OSError):  # not permitted, or a kernel without autogroups
        os.nice(NICE)
        if os.getsid(0) == os.getpid():
            fd = os.open('/proc/self/autogroup', os.O_WRONLY)
            try:
                os.write(fd, b'%d' % NICE)
            finally:
                os.close(fd)
