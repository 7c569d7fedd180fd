"""Kills a Python command with SIGKILL at each of its steps in turn. The product needs no hook for that.

    with stepping('kctl', env=environment) as kctl:
        for step in kctl.killed_at_each_step('backup', 'b.backup'):
            assert earlier.read_bytes() == content, step

A step is an operation that changes a file, takes a lock, starts or signals a process, or opens a connection. An audit
hook counts them, also in the command's forks, but not in the programs that it executes. Just before the chosen step
the command and all its descendants are killed at once, as at the end of a CI job.

Each run is a fork of one server, which imports what earlier runs have imported. So only the first runs pay for that.
"""

import contextlib
import importlib
import itertools
import json
import mmap
import multiprocessing
import os
import runpy
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NoReturn

import psutil

EVENTS = frozenset(
    {
        *('os.rename', 'os.remove', 'os.mkdir', 'os.rmdir', 'os.link', 'os.symlink', 'os.truncate', 'os.fsync'),
        *('os.chmod', 'os.chown', 'os.setxattr', 'fcntl.flock', 'fcntl.lockf'),
        *('os.kill', 'os.killpg', 'os.fork', 'os.exec', 'os.posix_spawn', 'subprocess.Popen', 'socket.connect'),
    }
)
"""The audit events that are steps, besides an `open` for writing. Python lacks `os.fsync`, so `_run` adds it."""
REPORT_BYTES = 1 << 20
POLL_S = 0.002
END_POLL_S = 0.05
"""How often the server looks whether a run has ended by itself. The report of a step wakes it at once."""


@dataclass(frozen=True)
class Run:
    step: str
    """The step before which the command was killed; empty if it ran to its end."""
    steps: int
    """How many steps it reached."""
    code: int
    output: str
    """Its standard output and standard error."""


class Command:
    """A module that is run as `python -m` runs it."""

    def __init__(self, server: subprocess.Popen[str]) -> None:
        self._server = server

    def run(self, *argv: str, kill_at: int = 0) -> Run:
        """Run the command, and kill it before the step of that number. The first step is 1, and 0 lets it finish."""
        assert self._server.stdin is not None
        assert self._server.stdout is not None
        print(json.dumps([argv, kill_at]), file=self._server.stdin, flush=True)
        return Run(**json.loads(self._server.stdout.readline()))

    def killed_at_each_step(self, *argv: str, every: int = 1) -> Iterator[str]:
        """Kill a run before step 1, the next before step 2, and so on, and yield that step after each.

        The last run reaches its end and must succeed. every: the distance between the chosen steps.
        """
        for number in itertools.count(1, every):
            run = self.run(*argv, kill_at=number)
            if not run.step:
                assert run.code == 0, run.output
                assert number > 1, 'the command has no step'
                return
            yield f'killed before step {number}: {run.step}'


@contextlib.contextmanager
def stepping(
    module: str, *, env: Mapping[str, str] | None = None, cwd: Path | None = None, prefix: Sequence[str] = ()
) -> Iterator[Command]:
    """Serve runs of a module during the block. prefix: a command that starts Python, for example as another user."""
    argv = [*prefix, sys.executable, '-P', __file__, module]
    with subprocess.Popen(argv, env=env, cwd=cwd, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as server:
        try:
            yield Command(server)
        finally:
            _kill_tree(server.pid)


def _kill_tree(pid: int) -> None:
    """Kill a process and its descendants. All are stopped first, so that none reacts to the death of another."""
    root = psutil.Process(pid)
    stopped: set[psutil.Process] = set()
    while found := {root, *root.children(recursive=True)} - stopped:
        for process in found:
            with contextlib.suppress(psutil.NoSuchProcess):
                process.suspend()
        stopped |= found
    for process in stopped:
        with contextlib.suppress(psutil.NoSuchProcess):
            process.kill()
    while any(map(_is_alive, stopped)):  # a dying process still holds its locks
        time.sleep(POLL_S)


def _is_alive(process: psutil.Process) -> bool:
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


class _Shared:
    """What the processes of a run share with the server. It is in memory, since a fork may close its descriptors."""

    def __init__(self) -> None:
        context = multiprocessing.get_context('fork')
        self.steps = context.RawValue('Q')
        self.report = mmap.mmap(-1, REPORT_BYTES)
        self.reporter = context.Lock()
        """Several processes can reach the chosen step together. The one that takes this lock writes the report."""
        self.reported = context.Semaphore(0)


class _Counter:
    """The audit hook. At the chosen step it reports to the server, and waits to be killed."""

    def __init__(self, shared: _Shared, kill_at: int) -> None:
        self._shared = shared
        self._kill_at = kill_at
        self._reporting = False

    def __call__(self, event: str, arguments: tuple[Any, ...]) -> None:
        if self._reporting:
            return
        if event == 'open':
            self._open(*arguments)
        elif event in EVENTS and not (event == 'os.kill' and arguments[1] == 0) and self._is_chosen():
            self._report(f'{event}{arguments[:2]}')

    def _open(self, path: Any, _mode: str | None, flags: int) -> None:
        if isinstance(path, int) or path == os.devnull or not flags & (os.O_WRONLY | os.O_RDWR):
            return
        if self._is_chosen():
            self._report(f'open({path!r})')
        if flags & os.O_TRUNC and os.path.isfile(path) and self._is_chosen():  # no event tells of a write
            self._reporting = True
            os.truncate(path, 0)
            self._report(f'the first write to {path!r}')

    def _is_chosen(self) -> bool:
        self._shared.steps.value += 1
        return 0 < self._kill_at <= self._shared.steps.value

    def _report(self, step: str) -> NoReturn:
        self._reporting = True
        if self._shared.reporter.acquire(block=False):
            self._shared.report.write(json.dumps([step[:500], list(sys.modules)]).encode() + b'\n')
            self._shared.reported.release()
        while True:
            time.sleep(60)


def _run(module: str, argv: Sequence[str], counter: _Counter, output: int) -> NoReturn:
    """Be the command, in a fork of the server."""
    fsync = os.fsync

    def audited_fsync(fd: int) -> None:
        sys.audit('os.fsync', fd)
        fsync(fd)

    code = 1
    try:
        os.setsid()
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(output, 1)
        os.dup2(output, 2)
        os.fsync = audited_fsync
        sys.dont_write_bytecode = True
        sys.argv = [module, *argv]
        sys.addaudithook(counter)
        runpy.run_module(module, run_name='__main__', alter_sys=True)
        code = 0
    except SystemExit as e:
        code = e.code if isinstance(e.code, int) else int(e.code is not None)
    except BaseException:
        traceback.print_exc()
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(code)


def _supervise(module: str, argv: Sequence[str], kill_at: int) -> Run:
    shared = _Shared()
    with shared.report, tempfile.TemporaryFile() as output:
        child = os.fork()
        if not child:
            _run(module, argv, _Counter(shared, kill_at), output.fileno())
        step = ''
        while os.waitid(os.P_PID, child, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
            if shared.reported.acquire(timeout=END_POLL_S):
                _kill_tree(child)
                step, modules = json.loads(shared.report.readline())
                _preload(modules, module)
                break
        code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
        output.seek(0)
        return Run(step, shared.steps.value, code, output.read().decode(errors='replace'))


def _preload(modules: Sequence[str], command: str) -> None:
    for name in modules:
        if name not in sys.modules and name != command and not name.endswith('__main__'):
            with contextlib.suppress(ImportError):  # another module has made it up
                importlib.import_module(name)


if __name__ == '__main__':
    sys.path.insert(0, os.getcwd())
    for line in sys.stdin:
        print(json.dumps(vars(_supervise(sys.argv[1], *json.loads(line)))), flush=True)
