"""Probes the kernel's container features by trying them. Run it only in a child that exits afterwards."""

from __future__ import annotations

import os
from collections.abc import Callable

from knode.runtime.shim import kernel


def look() -> dict[str, str]:
    """Try each feature, and return why it failed or an empty string. Each attempt depends on those before it."""
    found, failed = {}, ''
    for name, attempt in ATTEMPTS.items():
        if not failed:
            try:
                attempt()
            except OSError as e:
                failed = e.strerror or str(e)
        found[name] = failed
    return found


def _mounts() -> None:
    kernel.unshare(kernel.CLONE_NEWNS)
    kernel.mount('none', '/', flags=kernel.MS_REC | kernel.MS_PRIVATE)


def _own_proc() -> None:
    """Try to mount a new /proc. The kernel refuses that where /proc is partly masked, as inside a container."""
    if os.getpid() != 1:
        raise OSError('no PID namespace')
    kernel.mount('proc', '/proc', 'proc', kernel.MS_NOSUID | kernel.MS_NODEV | kernel.MS_NOEXEC)


ATTEMPTS: dict[str, Callable[[], None]] = {'mounts': _mounts, 'pids': _own_proc}
