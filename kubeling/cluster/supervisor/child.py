"""Forks the supervisor, and turns the child into a component."""

import os
import signal
import sys
import traceback
from collections.abc import Callable, Iterable
from pathlib import Path

from kcore import own_code, process
from knode.node.linux.host import close_all_but
from kubeling.cluster.directory.fault_links import DIALS
from kubeling.cluster.directory.logs import STDERR, LogFile
from kubeling.cluster.directory.processes import call_oneself
from kubeling.cluster.forks import die_with_parent
from kubeling.cluster.settings.components import Component
from kubeling.cluster.settings.layout import Layout
from kubeling.cluster.supervisor.warm import PreloadedComponents

STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""The signals at which the supervisor stops all components in order."""


def fork(name: str, data: Path, main: Callable[[], int]) -> int:
    """Run `main` in a child without the supervisor's signal handlers, and return the child's id.

    The child gets SIGTERM when this process dies. `ps` shows its name and the data directory.
    """
    parent = os.getpid()
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)  # in the child, our handler would swallow them
    pid = os.fork()
    if pid == 0:
        try:
            die_with_parent(parent)
            call_oneself(name, data)
            _reset_signals()
            os._exit(main())
        except Exception:
            traceback.print_exc()
        finally:  # the child must not unwind into the supervisor's clean-up
            os._exit(1)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    return pid


def _reset_signals() -> None:
    signal.set_wakeup_fd(-1)
    for number in (*STOP_SIGNALS, signal.SIGCHLD, signal.SIGIO):
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


def detach(*kept: int) -> None:
    """In the forked child: leave the supervisor's session, and close its descriptors except `kept`."""
    os.setsid()
    close_all_but(*kept)
    own_code.keep()


def leave_supervisor(log: Path, *kept: int) -> LogFile:
    """In the forked child: detach from the supervisor, and write to the log from now on."""
    detach(*kept)
    sys.stdout = sys.stderr = file = LogFile(log, STDERR)
    return file


def become(component: Component, warm: PreloadedComponents, layout: Layout, ready: int, kept: Iterable[int]) -> int:
    """In the forked child: leave the supervisor behind and be the component. Returns the exit code.

    ready:  the descriptor to which the component writes once it serves.
    kept:   descriptors of the supervisor that live as long as the last of its children.
    """
    leave_supervisor(layout.log(component.name), ready, *kept)

    def say() -> None:
        os.write(ready, b'ready')
        os.close(ready)

    try:
        run, config = warm.entry(component)
        if component.role in DIALS and not layout.has_peers:
            from kubeling.cluster.supervisor.member_faults import with_faults  # noqa: PLC0415 — see `PreloadedComponents.load`

            run = with_faults(run, component, layout)
        return process.main(component.name, run, config, ready=say)
    except SystemExit as e:
        return e.code if isinstance(e.code, int) else 1
