"""Turns a fork of the supervisor into a component."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterable
from pathlib import Path

from kcore import process
from kctl.local.components import Component
from kctl.local.layout import Layout
from kctl.local.logs import STDERR, LogFile
from kctl.local.warm import Warm
from knode.node.linux.host import close_all_but

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""The signals at which the supervisor stops all components in order."""


def detach(*kept: int) -> None:
    """In the forked child: drop the supervisor's session and signal handlers, and its descriptors except `kept`."""
    os.setsid()
    signal.set_wakeup_fd(-1)
    for number in (*STOP_SIGNALS, signal.SIGCHLD, signal.SIGIO):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    close_all_but(*kept)


def leave_supervisor(log: Path, *kept: int) -> LogFile:
    """In the forked child: detach from the supervisor, and write to the log from now on."""
    detach(*kept)
    sys.stdout = sys.stderr = file = LogFile(log, STDERR)
    return file


def become(component: Component, warm: Warm, layout: Layout, ready: int, kept: Iterable[int]) -> int:
    """In the forked child: leave the supervisor behind and be the component. Returns the exit code.

    kept:  descriptors of the supervisor that live as long as the last of its children.
    """
    leave_supervisor(layout.log(component.name), ready, *kept)

    def say() -> None:
        os.write(ready, b'ready')
        os.close(ready)

    try:
        return process.main(component.name, *warm.entry(component), ready=say)
    except SystemExit as e:
        return e.code if isinstance(e.code, int) else 1
