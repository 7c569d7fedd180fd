"""What a group of `bench breadth` yields, and how its work is timed."""

import resource
import subprocess
import time
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from bench.common import CannotRun, Settings
from tests.lab.usage import cpu_s

USUAL_TARGET = 1.1
COMMAND_S = 120

Work = Callable[[], float]
"""Does a row's work once, and returns the seconds of CPU that it took. It is called once for each round."""


class NoPeer(Exception):
    """The peer of a group is not on this machine. The message says how to get it."""


class Row(NamedTuple):
    """A piece of work, here and on its peer."""

    name: str
    ours: Work
    theirs: Work
    peer: str
    """The peer's name and version."""
    target: float | None = USUAL_TARGET
    """The highest ratio of the two CPU times that meets our goal; None if we have set none."""


def sizes[T](settings: Settings, small: T, large: T) -> Sequence[T]:
    """The inputs of a piece of work. --short and --smoke leave out the large one."""
    return (small,) if settings.is_short or settings.smoke else (small, large)


def cpu_of(work: Callable[[], object], servers: Iterable[int] = (), *, client: bool = False) -> float:
    """The seconds of CPU that the processes `servers` use during `work`.

    client: also count this process, and the commands that it waits for.
    """
    pids = list(servers)

    def used() -> float:
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        own = time.process_time() + children.ru_utime + children.ru_stime if client else 0
        return own + sum(map(cpu_s, pids))

    before = used()
    work()
    return used() - before


def command(*argv: str | Path, stdin: bytes = b'') -> bytes:
    """Run a program, and return its output. Raises CannotRun."""
    try:
        return subprocess.run(argv, input=stdin, capture_output=True, check=True, timeout=COMMAND_S).stdout
    except (subprocess.CalledProcessError, subprocess.TimeoutExpired) as error:
        raise CannotRun(f'{error}\n{(error.stderr or b"").decode(errors="replace")}') from error
