"""Lets a process of the test hang, and shortens the waits for it."""

import contextlib
import signal
from collections.abc import Callable, Iterator

import psutil
import pytest

from kcore import hangs
from tests.lab.waiting import until_sync

type Freeze = Callable[[int], psutil.Process]


@pytest.fixture
def freeze() -> Iterator[Freeze]:
    """Stops a process by SIGSTOP. If it is still stopped after the test, it is resumed."""
    with contextlib.ExitStack() as stack:

        def stop(pid: int) -> psutil.Process:
            process = psutil.Process(pid)
            stack.callback(hangs.resume, process)
            process.send_signal(signal.SIGSTOP)
            until_sync(lambda: hangs.is_stopped(process))
            return process

        yield stop


def has_ended(process: psutil.Process) -> bool:
    with contextlib.suppress(psutil.NoSuchProcess):
        return not process.is_running() or process.status() == psutil.STATUS_ZOMBIE
    return True


def hurry(monkeypatch: pytest.MonkeyPatch, limit: str, *, pings: bool = False) -> None:
    """Make a stopped process use up the limit with this dotted name in two steps. Any other gets all the time."""
    step_s = 0.02
    monkeypatch.setattr(hangs, 'STEP_S', step_s)
    monkeypatch.setattr(hangs, 'PING_S', step_s if pings else 3600)
    monkeypatch.setattr(limit, 2 * step_s)

    def silence_s(patience: hangs.Patience) -> float:
        process = patience._find()
        return step_s if process and hangs.is_stopped(process) else 0.0

    monkeypatch.setattr(hangs.Patience, '_silence_s', silence_s)
