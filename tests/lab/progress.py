"""A progress bar with the time left, for scripts that run for a while. Without a terminal it draws nothing.

    with progress.shown():
        progress.plan(len(cases), each_s=5)
        for case in cases:
            progress.step(case)

A process of its own draws the bar (`progress_bar.py`), so that a benchmark has no thread that competes for its
interpreter or is lost in its forks. What the script and its children print passes through that process, and appears
above the bar.
"""

import contextlib
import json
import os
import stat
import subprocess
import sys
import time
from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import asdict, dataclass, field

from tests.lab import guard

MARK = '\x1e'
"""Begins a message for the bar among the printed lines. The message is a `Step` as JSON, or empty at the end."""
TRUST_S = 10.0
"""The weight of the planned pace against the observed one, in seconds, when the time left is estimated."""


@dataclass(frozen=True)
class Step:
    """What the script does now, and the seconds that this and all later steps will probably take."""

    label: str
    seconds: float
    later_s: float


@dataclass
class Plan:
    """The steps to come. Their durations are guesses, which are corrected by the pace of the finished steps."""

    title: str = ''
    steady: bool = False
    """Whether the durations are known, and need no correction."""
    due: deque[float] = field(default_factory=deque)
    _begun_s: float = 0.0
    _first_at: float | None = None

    def step(self, label: str, now: float) -> Step:
        if self._first_at is None:
            self._first_at = now
        pace = 1.0 if self.steady else (now - self._first_at + TRUST_S) / (self._begun_s + TRUST_S)
        seconds = self.due.popleft() if self.due else 0.0
        self._begun_s += seconds
        return Step(': '.join(filter(None, (self.title, label))), seconds * pace, sum(self.due) * pace)


@dataclass
class _Display:
    plan: Plan = field(default_factory=Plan)
    pipe: int | None = None
    """The input of the process that draws."""

    def send(self, message: str) -> None:
        if self.pipe is not None:
            with contextlib.suppress(BrokenPipeError):  # the work goes on without a bar
                os.write(self.pipe, f'{MARK}{message}\n'.encode())


_display = _Display()


@contextlib.contextmanager
def shown() -> Iterator[None]:
    """Show the bar during the block, if standard error is a terminal on which no reader of a pipe may write too."""
    if not os.isatty(2) or stat.S_ISFIFO(os.fstat(1).st_mode):
        yield
        return
    with contextlib.ExitStack() as stack:
        bar = subprocess.Popen([sys.executable, '-m', 'tests.lab.progress_bar'], stdin=subprocess.PIPE, stdout=2)
        stack.enter_context(bar)
        assert bar.stdin is not None
        _display.pipe = bar.stdin.fileno()
        stack.callback(setattr, _display, 'pipe', None)
        stack.callback(_display.send, '')
        for descriptor in filter(os.isatty, (1, 2)):
            stack.enter_context(_redirected(descriptor, _display.pipe))
        with guard.on_stop(stack.close):
            yield


@contextlib.contextmanager
def _redirected(descriptor: int, to: int) -> Iterator[None]:
    original = os.dup(descriptor)
    os.dup2(to, descriptor)
    try:
        yield
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os.dup2(original, descriptor)
        os.close(original)


def restart(title: str = '', *, steady: bool = False) -> None:
    """Begin a new plan. Its title stands before the label of each step."""
    _display.plan = Plan(title, steady)
    _display.send(json.dumps(asdict(Step(title, 0.0, 0.0))))


def entitle(title: str) -> None:
    """Give the further steps of the plan another title."""
    _display.plan.title = title


def plan(count: int, each_s: float) -> None:
    """Announce further steps, and about how long each takes."""
    _display.plan.due.extend([each_s] * count)


def step(label: str) -> None:
    """Say that the next step begins."""
    _display.send(json.dumps(asdict(_display.plan.step(label, time.monotonic()))))


def only_step(label: str, seconds: float) -> None:
    """Plan one step, and begin it."""
    plan(1, seconds)
    step(label)


def steps[T](items: Iterable[T], each_s: float, label: str = '{}') -> Iterator[T]:
    """Plan one step for each item, and begin it when the item is taken. label: a format for the item."""
    planned = list(items)
    plan(len(planned), each_s)
    for item in planned:
        step(label.format(item))
        yield item
