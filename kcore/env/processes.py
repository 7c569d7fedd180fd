"""The processes of an `Env`: its children, and how the kernel schedules its own threads."""

import contextlib
import os
import signal
import threading
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import IO, TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    import asyncio

FileOrFd = int | IO[bytes] | None


class Process(Protocol):
    """A child process."""

    @property
    def pid(self) -> int: ...

    async def wait(self) -> int:
        """Exit code, or minus the signal's number."""

    def signal(self, number: int) -> None: ...


class Processes(Protocol):
    """Starts child processes, and tells how long this one has waited for a processor."""

    def run_queue_s(self) -> float:
        """The calling thread's total wait for a processor."""

    async def spawn(
        self,
        argv: Sequence[str],
        *,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        stdin: FileOrFd = None,
        stdout: FileOrFd = None,
        stderr: FileOrFd = None,
        pass_fds: Sequence[int] = (),
        new_session: bool = False,
    ) -> Process:
        """Start a program. Streams that are `None` are /dev/null. Raises FileNotFoundError, PermissionError."""


class RealProcess:
    def __init__(self, child: asyncio.subprocess.Process) -> None:
        self._child = child

    @property
    def pid(self) -> int:
        return self._child.pid

    async def wait(self) -> int:
        return await self._child.wait()

    def signal(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._child.send_signal(signal.Signals(number))


class RealProcesses:
    def run_queue_s(self) -> float:
        return run_queue_s()

    async def spawn(
        self,
        argv: Sequence[str],
        *,
        cwd: Path | None = None,
        env: Mapping[str, str] | None = None,
        stdin: FileOrFd = None,
        stdout: FileOrFd = None,
        stderr: FileOrFd = None,
        pass_fds: Sequence[int] = (),
        new_session: bool = False,
    ) -> RealProcess:
        from asyncio import subprocess  # noqa: PLC0415 — a blocking command does without it

        child = await subprocess.create_subprocess_exec(
            *argv,
            cwd=cwd,
            env=env,
            stdin=subprocess.DEVNULL if stdin is None else stdin,
            stdout=subprocess.DEVNULL if stdout is None else stdout,
            stderr=subprocess.DEVNULL if stderr is None else stderr,
            pass_fds=tuple(pass_fds),
            start_new_session=new_session,
        )
        return RealProcess(child)


_this_thread = threading.local()


def _forget_schedstat() -> None:
    """Drop the parent's file in a forked child. It describes the parent, and the child may reuse its number."""
    fd = vars(_this_thread).pop('schedstat', -1)
    if fd >= 0:
        os.close(fd)


os.register_at_fork(after_in_child=_forget_schedstat)


def run_queue_s() -> float:
    """This thread's total time in the run queue; 0 if the system does not report it (Linux does)."""
    try:
        fd: int = _this_thread.schedstat
    except AttributeError:
        try:
            fd = os.open('/proc/thread-self/schedstat', os.O_RDONLY | os.O_CLOEXEC)
        except OSError:
            fd = -1
        _this_thread.schedstat = fd
    return int(os.pread(fd, 64, 0).split()[1]) / 1e9 if fd >= 0 else 0.0
