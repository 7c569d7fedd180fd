"""Follows the containers of a pod: which thread belongs to which, and when each ends."""

import itertools
import os
import shutil
import sys

from kcore.tracing.engine import TracingEngine, kill
from kcore.tracing.registers import ARGUMENTS, CALL
from kcore.tracing.stops import CallStops, HandlerTable
from kcore.tracing.syscalls import SYSCALL_NAMES
from knode.node.linux import landlock
from knode.runtime.tracer import confinement
from knode.runtime.tracer.files.mounting import Mounting
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.loader import launcher
from knode.runtime.tracer.pid_namespace import PidNamespace
from knode.runtime.tracer.processes import programs, signals
from knode.runtime.tracer.settings import Settings
from knode.runtime.tracer.threads import Container, Pod, PodMemory, PodThread, Process
from knode.runtime.tracer.user import User

_CLONE_VM = 0x100
_CLONE_THREAD = 0x10000
_IMPLIED_FLAGS = {'fork': 0, 'vfork': _CLONE_VM}
"""The flags of clone(2) that its older forms stand for."""


class PodEngine(TracingEngine[PodThread]):
    """Traces all containers of one pod."""

    def __init__(self, pod: Pod, table: HandlerTable[PodThread]) -> None:
        super().__init__(CallStops(table, free_call=launcher.FREE_CALL, restoring=launcher.RESTORING), pod.threads)
        self.failure = ''
        """Why the files of a container could not be completed."""
        self._pod = pod
        self._containers: dict[str, Container] = {}
        self._domains = itertools.count()

    def admit(self, pid: int, name: str, settings: Settings | None, umask: int) -> Container:
        """Trace a process: the first of a container if there are settings. Raises OSError with a text for people."""
        container = self._containers.get(name)
        if settings:
            container = Container(self._pod, name, settings, pid, self._pid_namespace(settings, pid))
        if not container:
            raise ProcessLookupError(0, 'container not running')
        t = PodThread(pid, container, Process(pid, umask, next(self._domains)), PodMemory(), User())
        t.process.has_entered = True
        try:
            t.seize_filtered()
        except OSError as e:
            raise OSError(e.errno, f'ptrace: {str(e.strerror).lower()}') from e
        if container.owners:
            STREAMS.add(pid, is_command=not settings)
        container.terminals.add_streams(pid)
        if settings:
            os.mkdir(container.directory, 0o700)
            self.threads[pid] = t
            try:
                Mounting(t).run()
                if container.is_confined and landlock.version():
                    confinement.hold_files(container)
            except OSError:
                del self.threads[pid]
                shutil.rmtree(container.directory)
                raise
            self._containers[name] = container
        t.view = container.view
        self.threads[pid] = t
        return container

    def add_rules(self, ruleset: int, container: Container) -> None:
        """Fill the Landlock ruleset of a process that has been admitted. Raises OSError."""
        others = (other for other in self._containers.values() if other is not container)
        confinement.add_rules(ruleset, container, [other for other in others if container.sees(other.first)])

    def _pid_namespace(self, settings: Settings, first: int) -> PidNamespace:
        target = self._containers.get(settings.pids_of)
        if target:
            return target.pids
        if settings.host_pids:
            return PidNamespace('machine', 1)
        if not settings.layers:
            return PidNamespace('alias', first)
        return PidNamespace('pod', self._pod.shim) if settings.share_pids else PidNamespace('own', first)

    def end_all(self) -> None:
        for container in list(self._containers.values()):
            self._end(container)
        for tid in self.unannounced:
            kill(tid)

    def on_birth(self, parent: PodThread, tid: int) -> PodThread:
        parent.load()
        flags = _IMPLIED_FLAGS.get(SYSCALL_NAMES[parent.registers[CALL]], parent.registers[ARGUMENTS[0]])
        process = parent.process
        if not flags & _CLONE_THREAD:
            process = Process(tid, process.umask, process.domain, process.cwd, process.program)
        memory = parent.memory if flags & _CLONE_VM else PodMemory()
        child = PodThread(tid, parent.container, process, memory, parent.user)
        child.view = parent.view
        if parent.container.ended:  # it was not known yet when the others were killed
            kill(tid)
        return child

    def on_exec(self, t: PodThread, former_tid: int) -> None:
        try:
            programs.executed(t)
        except OSError:  # it has been killed, or has no memory left
            kill(t.tid)

    def on_suspension(self, t: PodThread) -> None:
        t.is_suspended = True

    def on_resume(self, t: PodThread, number: int) -> int:
        t.is_suspended = False
        return signals.delivered(t, number) if number else 0

    def on_fault(self, tid: int, error: Exception) -> None:
        """A fault of the tracer ends one process, and not the pod."""
        sys.excepthook(type(error), error, error.__traceback__)
        t = self.threads.get(tid)
        if t:
            t.container.report(f'{t.call} ({type(error).__name__} in the tracer)')
            kill(tid)

    def on_end(self, t: PodThread, status: int) -> None:
        t.leave_memory()
        container = t.container
        if t.tid == container.first and not container.ended:
            self._end(container)
            for guest in [other for other in self._containers.values() if other.pids.is_init(t.tid)]:
                self._end(guest)
        if container.ended and not any(other.container is container for other in self.threads.values()):
            self._complete(container)

    def _end(self, container: Container) -> None:
        """Kill all processes of a container, as the kernel does when process 1 of a namespace ends."""
        container.ended = True
        self._containers.pop(container.name, None)
        for pid in {t.process.pid for t in self.threads.values() if t.container is container}:
            kill(pid)

    def _complete(self, container: Container) -> None:
        """Store what must outlast a container, once no process can change its files any more."""
        try:
            if container.settings.diff:
                container.view.overlays[0].complete()
            for mount in container.settings.mounts:
                if mount.notes and not mount.read_only:
                    container.notes.save(os.path.dirname(mount.source))
        except OSError as e:
            self.failure = str(e)
        container.grants = []
        shutil.rmtree(container.directory, ignore_errors=True)  # the pod's directory may be gone
