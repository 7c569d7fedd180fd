"""One start of a command: its monitor's process, the monitor's reports, and the command's output."""

import asyncio
import json
import os
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from pathlib import Path

from kcore import linux
from kcore.env.readiness import watch_readable
from kcore.sim.live import LiveLoop
from kubeling.guard.addresses import launcher
from kubeling.guard.own import Endpoint, normal_host
from kubeling.lockstep.contract import MEMORY_BYTES, WAKE_SIGNAL, MonitorPlan, SharedMemory
from kubeling.testing.clock import Clock
from kubeling.testing.processes.lookups import name_server
from kubeling.testing.processes.pacing import Pacer

_ROOT = str(Path(__file__).parents[3])
_MONITOR = f'import sys; sys.path.append({_ROOT!r}); from kubeling.lockstep.monitor import main; main()'
_READ_BYTES = 1 << 16
"""The size of a pipe. A longer line is cut into several."""


@dataclass(frozen=True, slots=True)
class Listeners:
    """The functions that learn what happens to a command."""

    line: Callable[[bytes], None]
    limit: Callable[[str], None]
    refused: Callable[[str], None]
    ended: Callable[[int], None]
    own_cluster: Callable[[Endpoint], None]


class _Lines:
    """Reads the lines of a descriptor, which it owns."""

    def __init__(self, descriptor: int, line: Callable[[bytes], None], end: Callable[[], None] = lambda: None) -> None:
        self._descriptor = descriptor
        self._line = line
        self._end = end
        self._rest = b''
        os.set_blocking(descriptor, False)
        self._watcher = watch_readable(descriptor, self.read)

    def read(self) -> None:
        try:
            data = os.read(self._descriptor, _READ_BYTES)
        except BlockingIOError:
            return
        *lines, self._rest = (self._rest + data).split(b'\n')
        for line in lines:
            self._line(line)
        if len(self._rest) > _READ_BYTES:
            self._flush()
        if not data:
            self._watcher.close()
            self._end()

    def _flush(self) -> None:
        if self._rest:
            self._line(self._rest)
        self._rest = b''

    def close(self) -> None:
        self._flush()
        self._watcher.close()
        os.close(self._descriptor)


class Execution:
    """A command under its monitor. The constructor starts it, and raises OSError."""

    def __init__(self, plan: MonitorPlan, cwd: str | None, clock: Clock, slack_s: float, listeners: Listeners) -> None:
        self.pid = 0
        self.traced = True
        self.lost_monitor = False
        self.returncode: int | None = None
        self.error: OSError | None = None
        """Why the command could not be started."""
        self.started = asyncio.Event()
        self.ended = asyncio.Event()
        self.bound: dict[int, tuple[str, int]] = {}
        """The real endpoint of each port that the pod has bound."""
        self._plan = plan
        self._listeners = listeners
        self._pacer: Pacer | None = None
        with ExitStack() as cleanup, ExitStack() as passed:
            if plan.hostname:
                plan = plan._replace(dns_port=cleanup.enter_context(name_server(listeners.refused)))
            elif door := launcher.new_door():
                plan = plan._replace(door=passed.enter_context(door).fileno())
            shared = _shared_file(plan, passed)
            if plan.virtual and sys.platform == 'linux':
                memory = cleanup.enter_context(closing(SharedMemory(shared)))
                self._pacer = cleanup.enter_context(closing(Pacer(clock, memory, slack_s, self._wake, listeners.limit)))
            reports, channel = (end.detach() for end in socket.socketpair())
            passed.callback(os.close, channel)
            cleanup.enter_context(closing(_Lines(reports, self._reported, self._finish)))
            reading, output = os.pipe()
            passed.callback(os.close, output)
            cleanup.callback(cleanup.enter_context(closing(_Lines(reading, listeners.line))).read)
            self._monitor = subprocess.Popen(  # noqa: S603
                [sys.executable, '-I', '-S', '-c', _MONITOR, str(channel), str(shared)],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                pass_fds=(channel, shared, plan.door) if plan.door else (channel, shared),
                cwd=cwd,
                start_new_session=True,
            )
            self._cleanup = cleanup.pop_all()
        self._monitor_pid = self._monitor.pid
        """That of the process which traces. Under the filter of an outer test, `_monitor` only stands in for it."""
        if self._pacer:
            self._pacer.threads.add(self._monitor.pid, self._monitor.pid)
        else:
            self._count_as_job(lambda: not self.ended.is_set())
        self._count_as_job(lambda: not self.started.is_set(), float('inf'))

    def send(self, number: int) -> None:
        """Signal the command's process group, because `go run` starts a child."""
        if self.returncode is None and self.pid:
            with suppress(ProcessLookupError, PermissionError):  # macOS refuses it for a group of zombies
                os.killpg(self.pid, number)

    def kill(self) -> None:
        self.send(signal.SIGKILL)
        if self.returncode is None:
            self.returncode = -signal.SIGKILL.value
            self._count_as_job(lambda: not self.ended.is_set(), float('inf'))

    def _count_as_job(self, running: Callable[[], bool], still_s: float | None = None) -> None:
        loop = asyncio.get_running_loop()
        if isinstance(loop, LiveLoop):
            loop.outside.add_job(running, still_s)

    def _wake(self) -> None:
        os.kill(self._monitor_pid, WAKE_SIGNAL)

    def _finish(self) -> None:
        """Clean up after the monitor, which closes its channel only as it exits."""
        self.kill()
        self.lost_monitor = self._monitor.wait() != 0
        self._cleanup.close()
        self.started.set()
        self.ended.set()
        assert self.returncode is not None
        self._listeners.ended(self.returncode)

    def _reported(self, line: bytes) -> None:
        match json.loads(line):
            case 'monitor', pid if self._pacer:
                self._pacer.threads.remove(self._monitor_pid)
                self._pacer.threads.add(pid, pid)
                self._monitor_pid = pid
            case 'started', pid:
                self.pid = pid
                self.started.set()
                if self.returncode is not None:  # it was killed before its id was known
                    with suppress(ProcessLookupError):
                        os.killpg(pid, signal.SIGKILL)
            case 'failed', number:
                self.error = OSError(number, os.strerror(number), self._plan.argv[0])
            case 'untraced', reason:
                self._fall_back(reason)
            case 'limit', sentence:
                self._listeners.limit(sentence)
            case 'refused', address:
                self._listeners.refused(address)
            case 'own cluster', (host, port):
                self._listeners.own_cluster(Endpoint(normal_host(host), port))
            case 'exited', code if self.returncode is None:
                self.returncode = code
            case 'bound', (port, host, real_port):
                self.bound[port] = host, real_port
                if self._pacer:
                    self._pacer.ports.add(real_port)
            case 'dialled', port if self._pacer:
                self._pacer.ports.add(port)
            case 'thread', (tid, pid) if self._pacer:
                self._pacer.threads.add(tid, pid)
            case 'suspended', tid if self._pacer:
                self._pacer.threads.suspended.add(tid)
            case 'gone', tid if self._pacer:
                self._pacer.threads.remove(tid)

    def _fall_back(self, reason: str) -> None:
        self.traced = False
        if self._plan.virtual:
            self._listeners.limit(f'It runs in real time, because {reason}.')
        if self._plan.hostname:
            self._listeners.limit(f"It has the machine's files, ports and network, because {reason}.")
        if self._pacer:
            self._pacer.close()
            self._pacer = None
            self._count_as_job(lambda: not self.ended.is_set())


def _shared_file(plan: MonitorPlan, cleanup: ExitStack) -> int:
    """The descriptor of a new file for the shared memory. The plan follows that, at the file's position."""
    if sys.platform == 'linux':
        file = cleanup.enter_context(open(linux.memory_file('kubeling-clock'), 'r+b', buffering=0))  # noqa: SIM115
    else:
        file = cleanup.enter_context(tempfile.TemporaryFile(buffering=0))  # noqa: SIM115
    os.pwrite(file.fileno(), json.dumps(plan).encode(), MEMORY_BYTES)
    file.seek(MEMORY_BYTES)
    return file.fileno()
