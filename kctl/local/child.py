"""Turns a fork of the supervisor into a component."""

from __future__ import annotations

import os
import signal
import sys
from collections.abc import Iterable

from kcore import process
from kctl.local.components import ENTRIES, Component
from kctl.local.layout import Layout
from kctl.local.logs import LogFile
from knode.runtime.shim.host import close_all_but

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""The supervisor ends all in order at any of these."""


class Gate:
    """A pipe that blocks children that were forked early. Every child forked while it is closed must wait on it."""

    def __init__(self) -> None:
        self._closed, self._held = os.pipe2(os.O_CLOEXEC)

    def open(self) -> None:
        os.close(self._held)
        os.close(self._closed)

    def wait(self) -> None:
        """In a child. Returns once the parent opens the gate, or ends."""
        os.close(self._held)
        os.read(self._closed, 1)
        os.close(self._closed)


def become(component: Component, layout: Layout, ready: int, gate: Gate | None, kept: Iterable[int]) -> int:
    """In the forked child: leave the supervisor behind and be the component. Returns the exit code.

    kept:  descriptors of the supervisor that live as long as the last of its children.
    """
    os.setsid()
    signal.set_wakeup_fd(-1)
    for number in (*STOP_SIGNALS, signal.SIGCHLD, signal.SIGIO):
        signal.signal(number, signal.SIG_DFL)
    if gate is not None:
        gate.wait()
    close_all_but(ready, *kept)
    log = LogFile(layout.log(component.name))
    sys.stdout = sys.stderr = log

    def say() -> None:
        os.write(ready, b'ready')
        os.close(ready)

    try:
        run, config = ENTRIES[component.role].load()
        settings = config.load(list(component.flags), prog=component.name)
        return process.main(component.name, run, settings, ready=say)
    except SystemExit as e:
        return e.code if isinstance(e.code, int) else 1
