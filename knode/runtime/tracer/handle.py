"""The interface of the tracer: starts one for a pod, and puts processes under it.

The caller stays the parent of its containers, so it waits for them and signals them as it does without a tracer.
"""

import contextlib
import errno
import json
import mmap
import os
import select
import socket
import sys
from typing import Any

from kcore.tracing import seccomp, system
from kcore.tracing.probe import why_not_traceable
from knode.node.linux import host, landlock, passing
from knode.runtime.tracer import service
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.ipc_objects import remove_recorded
from knode.runtime.tracer.loader import launcher
from knode.runtime.tracer.settings import Settings

__all__ = ['Tracer', 'why_not_traceable']

_PR_SET_PTRACER = 0x59616D61
_WAKE_AGAIN_MS = 2


class Tracer:
    """A running tracer, as its parent and the forks of that parent use it."""

    def __init__(self, directory: str | os.PathLike[str], network: object = None, *, guarded: bool = False) -> None:
        """Fork the tracer, which ends with the calling thread. Raises OSError.

        directory:  for the tracer's own files; programs must be allowed to run from it.
        network:    the settings of `inet`.
        guarded:    keep traced processes out of the tracer's memory. It needs CAP_SYS_PTRACE.
        """
        self._directory = os.path.realpath(directory)
        service.prepare(self._directory)
        self.empty_directory = f'{self._directory}/empty'
        """A source for read-only mounts that only hide something."""
        os.makedirs(self.empty_directory, 0o755, exist_ok=True)
        self._requests, inside = socket.socketpair()
        self.reports, reporting = os.pipe()
        """Becomes readable for `read_reports`."""
        os.set_blocking(self.reports, False)
        self.pid = os.fork()
        if self.pid == 0:
            try:
                service.Service(self._directory, network, inside, reporting, guarded=guarded).run()
                os._exit(0)
            except BaseException as e:
                sys.excepthook(type(e), e, e.__traceback__)
            finally:
                os._exit(1)
        inside.close()
        os.close(reporting)

    def enter(self, name: str, settings: Settings | None = None) -> None:
        """Put the calling process, a fork of the tracer's parent, into a container as its root user.

        With settings it becomes the first process of a new container. Raises OSError with a text for people.
        """
        service.limit_privileges()
        host.prctl(_PR_SET_PTRACER, self.pid)  # Yama lets only ancestors trace without it
        self._map_launcher()
        umask = os.umask(0)
        os.umask(umask)
        ruleset = landlock.new_ruleset()
        try:
            answer = self._ask({'pid': os.getpid(), 'name': name, 'settings': settings, 'umask': umask}, ruleset)
            if answer['has_rules']:
                landlock.restrict(ruleset)
        finally:
            if ruleset >= 0:
                os.close(ruleset)
        if answer['is_init']:
            host.prctl(host.PR_SET_CHILD_SUBREAPER, 1)  # orphans become its children, also after an exec
        sys.meta_path.clear()  # from here on an import would run the image's code
        seccomp.install(bytes.fromhex(answer['filter']))
        os.chdir('/')

    def read_reports(self) -> list[tuple[str, str]]:
        """The unsupported calls since the last time, each after the name of its container."""
        try:
            lines = os.read(self.reports, 1 << 20).splitlines()
        except BlockingIOError:
            return []
        return [(name, call) for name, call in map(json.loads, lines)]

    def close(self) -> None:
        """Kill all traced processes, and wait for the tracer's end. Raises OSError if it has failed."""
        try:
            self._ask({})
        finally:
            self._requests.close()
            os.close(self.reports)
            with contextlib.suppress(ChildProcessError):
                os.waitpid(self.pid, 0)
            remove_recorded(self._directory)  # its own if it has been killed, and the node's if it was the last

    def _map_launcher(self) -> None:
        """Give this process the memory that an exec gives every later one."""
        code = (launcher.CODE, mmap.PAGESIZE, mmap.PROT_READ | mmap.PROT_EXEC, mmap.MAP_PRIVATE)
        data = (launcher.DATA, launcher.DATA_BYTES, mmap.PROT_READ | mmap.PROT_WRITE, mmap.MAP_PRIVATE | mmap.MAP_ANON)
        file = Held(os.open(f'{self._directory}/launcher', os.O_RDONLY))
        try:
            places = [system.call('mmap', *code, file.fd, 0), system.call('mmap', *data, -1, 0)]
        except PermissionError as e:
            raise OSError(e.errno, f'no program may run from {self._directory}') from e
        if places != [launcher.CODE, launcher.DATA]:
            raise OSError(errno.EBUSY, 'this process already runs in a traced container')

    def _ask(self, request: dict[str, Any], ruleset: int = -1) -> dict[str, Any]:
        """Send a request. ruleset: one of Landlock, to which the tracer adds the files of the container."""
        ours, theirs = socket.socketpair()
        try:
            with ours:
                with theirs:
                    passing.send_with_fds(self._requests, b'.', theirs.fileno(), ruleset)
                poll = select.poll()
                poll.register(ours, select.POLLIN)
                os.kill(self.pid, service.WAKE_UP)
                while not poll.poll(_WAKE_AGAIN_MS):
                    os.kill(self.pid, service.WAKE_UP)
                ours.sendall(json.dumps(request, default=os.fspath).encode(), socket.MSG_NOSIGNAL)
                ours.shutdown(socket.SHUT_WR)
                answer: dict[str, Any] = json.loads(host.read_all(ours.detach()))
        except (ConnectionError, ProcessLookupError, json.JSONDecodeError) as e:
            raise OSError(errno.EPIPE, 'the tracer has ended') from e
        if answer.get('error'):
            raise OSError(answer.get('errno') or errno.EIO, answer['error'])
        return answer
