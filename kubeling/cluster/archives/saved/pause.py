"""Pauses pods (`knode.localvolumes.pause`) for a command, which a person may stop or kill at any time."""

import os
import select
import signal
from collections.abc import Callable, Collection
from pathlib import Path
from typing import NoReturn

from kcore.env import Env
from knode.localvolumes.pause import POLL_S, PauseFailed, PodPause, resume_abandoned, users_of
from kubeling.cluster.errors import ClusterError
from kubeling.cluster.forks import in_a_fork

WAKE_S = 0.2
"""The period of a timer that interrupts blocking calls. A signal just before one would wait for its end."""


def while_paused[T](nodes: Collection[Path], volumes: Collection[str], work: Callable[[], T], env: Env) -> T:
    """Do some work while the nodes' pods that have these volumes are stopped. Raises ClusterError, and what it raises.

    A child in a session of its own does it, so that pods do not wait for a command that gets Ctrl-Z or SIGSTOP.
    """

    def child() -> T:
        os.setsid()
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
            signal.signal(number, _leave)
        signal.signal(signal.SIGALRM, lambda *_: None)
        signal.setitimer(signal.ITIMER_REAL, WAKE_S, WAKE_S)
        pause = PodPause(nodes, volumes, env)
        try:
            for _ in pause.begin():
                select.select([], [], [], POLL_S)
            return work()
        except PauseFailed as e:
            raise ClusterError(f'{e}; save the cluster while it is down.') from e
        finally:
            signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())
            pause.end()

    if not any(users_of(node, volumes, env) for node in nodes):
        return work()
    try:
        return in_a_fork(child)
    finally:
        for node in nodes:
            resume_abandoned(node, env)


def _leave(number: int, _frame: object) -> NoReturn:
    raise SystemExit(128 + number)
