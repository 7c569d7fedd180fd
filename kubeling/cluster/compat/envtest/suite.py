"""Ends a program together with the suite that has started it, also if that is killed."""

import os
import signal
import threading

CHECK_S = 0.2
GRACE_S = 5.0
"""The time for an orderly end. The API server may wait in vain for the store, which ends at the same moment."""


def end_with_suite() -> None:
    """Watch the parent, if it has made this process the leader of a group, as envtest does.

    A program that a script starts with `&` or `setsid` is meant to outlive it.
    """
    if os.getpgrp() == os.getpid() != os.getsid(0):
        threading.Thread(target=_follow, args=(os.getppid(),), name='suite', daemon=True).start()


def _follow(parent: int) -> None:
    """Poll for a new parent. The kernel's signal would come at the end of a mere thread of a Go program."""
    pause = threading.Event().wait
    while os.getppid() == parent:
        pause(CHECK_S)
    os.kill(os.getpid(), signal.SIGTERM)
    pause(GRACE_S)
    os.kill(os.getpid(), signal.SIGKILL)
