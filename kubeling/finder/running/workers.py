"""Forked processes that work off jobs. They inherit the snapshots, which cannot be sent."""

import gc
import multiprocessing
import os
import shutil
import signal
import tempfile
import traceback
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from multiprocessing.connection import Connection, wait
from typing import Self

import psutil

from kcore.env import Env
from knode.images.door.directories import temporary_directory
from kubeling.cluster.directory.processes import wait_for_exit
from kubeling.cluster.forks import die_with_parent
from kubeling.finder.running.limits import RUN_S

WAKE_S = 0.5
END_S = 5.0


@dataclass(frozen=True, slots=True)
class Failure:
    """Why a job has no result."""

    text: str


def cores() -> int:
    return len(os.sched_getaffinity(0)) if hasattr(os, 'sched_getaffinity') else os.cpu_count() or 1


class Workers[J, R]:
    """A pool whose processes, with their children and files, end with the block."""

    def __init__(self, work: Callable[[J], R], size: int) -> None:
        self._work = work
        self._size = size
        self._clock = Env.real().clock
        self._pids: dict[Connection, int] = {}
        self._busy: dict[Connection, tuple[J, float]] = {}

    def __enter__(self) -> Self:
        self._folder = temporary_directory()
        return self

    def __exit__(self, *_: object) -> None:
        for pipe in list(self._pids):
            self._end(pipe)
        shutil.rmtree(self._folder, ignore_errors=True)

    def results(self, jobs: Iterable[J], is_over: Callable[[], bool]) -> Iterator[tuple[J, R | Failure]]:
        """Yield each job as it ends. The next one is taken only after that, so it may build on the result."""
        waiting = iter(jobs)
        while not is_over():
            job = next(waiting, None) if len(self._busy) < self._size else None
            if job is not None:
                pipe = next((idle for idle in self._pids if idle not in self._busy), None) or self._start()
                self._busy[pipe] = job, self._clock.monotonic()
                with suppress(ConnectionError):  # reading shows that the worker has died
                    pipe.send(job)
            elif self._busy:
                yield from self._collect()
            else:
                return

    def _collect(self) -> Iterator[tuple[J, R | Failure]]:
        ready = wait(list(self._busy), WAKE_S)
        for pipe, (job, began_s) in list(self._busy.items()):
            result: R | Failure = Failure(f'the run did not end within {RUN_S:g}s')
            if pipe in ready:
                try:
                    result = pipe.recv()
                except EOFError, OSError:
                    result = Failure('the process of the run was killed')
            elif self._clock.monotonic() < began_s + RUN_S:
                continue
            del self._busy[pipe]
            if isinstance(result, Failure):
                self._end(pipe)
            yield job, result

    def _start(self) -> Connection:
        ours, theirs = multiprocessing.Pipe()
        parent = os.getpid()
        pid = os.fork()
        if not pid:
            try:
                ours.close()
                self._serve(theirs, parent)
            finally:
                os._exit(0)
        self._pids[ours] = pid
        theirs.close()
        return ours

    def _serve(self, pipe: Connection, parent: int) -> None:
        os.setsid()  # Ctrl-C is for the parent
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        die_with_parent(parent)
        tempfile.tempdir = str(self._folder)
        gc.freeze()
        while True:
            job = pipe.recv()
            try:
                pipe.send(self._work(job))
            except Exception:
                pipe.send(Failure(traceback.format_exc()))

    def _end(self, pipe: Connection) -> None:
        pid = self._pids.pop(pipe)
        os.kill(pid, signal.SIGSTOP)  # so that it starts no further child
        children = psutil.Process(pid).children(recursive=True)
        for child in children:
            with suppress(psutil.NoSuchProcess):
                child.kill()
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
        wait_for_exit(children, END_S)
        pipe.close()
