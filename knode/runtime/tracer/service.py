"""The tracer's process: it takes the requests of `handle`, and runs the engine.

The engine blocks in waitpid, which is the fastest way to learn of a stop. So a client sends a socket for its request,
and then sends the signal `WAKE_UP` until the tracer has accepted that.
"""

import contextlib
import ctypes
import gc
import json
import os
import resource
import select
import signal
import socket
import struct
from typing import Any

from kcore.tracing import system
from knode.node.linux import host, passing
from knode.runtime.tracer import user
from knode.runtime.tracer.dispatch import Dispatch
from knode.runtime.tracer.engine import PodEngine
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.ipc_objects import IpcObjects, remove_recorded
from knode.runtime.tracer.loader import launcher
from knode.runtime.tracer.settings import Mount, Settings
from knode.runtime.tracer.threads import Pod

WAKE_UP = signal.SIGURG
_LAUNCHER = launcher.content()
_KEPT_CAPABILITIES = (
    user.CAP_DAC_OVERRIDE | user.CAP_FOWNER | user.CAP_FSETID | user.CAP_NET_BIND_SERVICE | user.CAP_NET_RAW
)
"""What a real root keeps."""


def limit_privileges(also_kept: int = 0) -> None:
    """Drop the capabilities that could harm the machine. also_kept: a mask of further ones to keep."""
    header = struct.pack('Ii', user.CAPABILITIES_V3, 0)
    sets = ctypes.create_string_buffer(24)
    system.call('capget', header, sets)
    _, permitted, *_ = struct.unpack('6I', sets)  # effective, permitted and inheritable; then their upper halves
    kept = permitted & (_KEPT_CAPABILITIES | also_kept)
    system.call('capset', header, struct.pack('6I', kept, kept, 0, 0, 0, 0))
    host.prctl(host.PR_SET_NO_NEW_PRIVS, 1)
    host.prctl(host.PR_SET_DUMPABLE, 1)  # the tracer and its threads open each other's entries of /proc


def prepare(directory: str) -> None:
    """Make the files that all containers of the pod share. Raises OSError."""
    remove_recorded(directory)
    os.makedirs(f'{directory}/shm', exist_ok=True)
    os.chmod(f'{directory}/shm', 0o1777)  # noqa: S103 — the mode of /dev/shm
    host.replace_file(f'{directory}/launcher', _LAUNCHER, mode=0o700, sync=False)


class Service:
    """The main program of the tracer's process."""

    def __init__(
        self, directory: str, network: object, requests: socket.socket, reports: int, *, guarded: bool
    ) -> None:
        """Turn a fresh fork into the tracer."""
        gc.freeze()  # the parent's objects must not close descriptors whose numbers are used again
        gc.enable()
        signal.set_wakeup_fd(-1)
        host.close_all_but(requests.fileno(), reports)
        os.setsid()
        os.chdir('/')
        os.umask(0)
        limit_privileges(user.CAP_SYS_PTRACE if guarded else 0)
        host.prctl(host.PR_SET_PDEATHSIG, signal.SIGKILL)
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
        os.set_blocking(reports, False)
        requests.setblocking(False)
        self._requests = requests
        self._directory = directory
        self._objects = IpcObjects(directory)
        self._dispatch = Dispatch(network, self._objects)
        pod = Pod(os.fsencode(directory), reports)
        pod.generated = self._dispatch.generated
        self._engine = PodEngine(pod, self._dispatch.table)
        self._closing = False
        self._closer: socket.socket | None = None

    def run(self) -> None:
        signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # the kernel then sends none for a stop
        signal.signal(WAKE_UP, self._on_wake_up)
        signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGTERM, signal.SIGINT, signal.SIGHUP])
        poll = select.poll()
        poll.register(self._requests, select.POLLIN)
        while not self._closing:
            poll.poll()
            self._accept()
            self._engine.follow()
        self._objects.remove_all()
        if self._closer:
            self._closer.sendall(json.dumps({'error': self._engine.failure}).encode())

    def _on_wake_up(self, _number: int, _frame: object) -> None:
        """Take a request, unless the signal has come in the middle of a stop. The client then sends it again."""
        if self._engine.is_waiting:
            self._engine.is_waiting = False
            self._accept()
            self._engine.is_waiting = True

    def _accept(self) -> None:
        with contextlib.suppress(BlockingIOError, ConnectionError, json.JSONDecodeError):  # no client, or a killed one
            _, fds = passing.receive_with_fds(self._requests, 1)
            if not fds:
                self._close(None)
                return
            ruleset = Held(fds[1]) if fds[1:] else None
            with socket.socket(fileno=fds[0]) as asking:
                asking.sendall(b' ')  # the client can stop its signals
                request = json.loads(host.read_all(os.dup(fds[0])))
                if request:
                    asking.sendall(json.dumps(self._admit(request, ruleset)).encode())
                else:
                    self._close(asking.dup())

    def _close(self, asking: socket.socket | None) -> None:
        self._closing = True
        self._closer = asking
        self._engine.end_all()

    def _admit(self, request: dict[str, Any], ruleset: Held | None) -> dict[str, Any]:
        settings = None
        if request['settings']:
            settings = Settings(*request['settings'])
            settings = settings._replace(mounts=[Mount(*mount) for mount in settings.mounts])
        try:
            if settings and settings.node_ipc:
                self._dispatch.ipc.join(settings.node_ipc, self._directory)
            container = self._engine.admit(request['pid'], request['name'], settings, request['umask'])
            if ruleset and container.grants:
                self._engine.add_rules(ruleset.fd, container)
        except OSError as e:
            where = f'{os.fsdecode(e.filename)}: ' if e.filename else ''
            return {'error': f'{where}{e.strerror}', 'errno': e.errno}
        is_init = container.pids.is_init(request['pid'])
        return {'filter': self._dispatch.filter.hex(), 'is_init': is_init, 'has_rules': bool(container.grants)}
