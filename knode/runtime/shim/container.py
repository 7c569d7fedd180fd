"""One container as its shim sees it: a JSON-safe record, its streams, its log."""

import contextlib
import fcntl
import os
import select
from collections.abc import Mapping, Sequence
from typing import Any

from knode.runtime.shim.contract import CONTAINER_VARIABLE
from knode.runtime.shim.logs import LineSplitter, LogFile

SURROUNDINGS = (
    'env', 'cwd', 'uid', 'gid', 'groups', 'one_id', 'no_new_privs', 'capabilities', 'cgroups', 'own_mounts', 'root',
    'seccomp', 'default_env', 'cgroup_view', 'rlimits', 'own_ids', 'id', 'layer', 'privileged',
)  # fmt: skip
"""The fields of a container's spec that its exec commands inherit."""

Record = dict[str, Any]
"""A container's record: id, name, attempt, pid, start_ticks, keeper (0 = none), created_ns, started_ns, finished_ns (0
= not yet), exit_code, signal, reason, message, log, stopping, meta (the agent's own facts)."""

ATTACH_PIPE_BYTES = 1 << 20
"""The size to which the pipe of an attached client grows for the last output of a container that has ended."""
F_SETPIPE_SZ = 1031


class Container:
    """One attempt of a container, with its record, its streams and its log."""

    def __init__(self, record: Record) -> None:
        self.record = record
        self.pid = 0
        """The pid of the first process in the shim's PID namespace. The record has its pid on the machine."""
        self.keeper = 0
        """Like `pid`, for a helper that leads the container's PID namespace in place of its first process."""
        self.surroundings: dict[str, Any] = {}
        """The settings that exec commands inherit.

        They never reach the disk, because an environment may hold Secrets.
        """
        self.deadline: float | None = None
        """The monotonic time at which a stopping container gets SIGKILL."""
        self.swept = bool(record['finished_ns'])
        self.tty = False
        self._log: LogFile | None = None
        self._out: dict[int, LineSplitter] = {}
        self._attached: dict[int, int] = {}  # descriptor → 0: stdout, 1: stderr
        self._order: list[int] = []
        self._stdin = -1

    @classmethod
    def create(cls, spec: Mapping[str, Any], now_ns: int) -> Container:
        record = {k: spec[k] for k in ('id', 'name', 'attempt', 'log', 'meta')}
        record |= dict.fromkeys(('pid', 'start_ticks', 'keeper', 'started_ns', 'finished_ns', 'exit_code', 'signal'), 0)
        return cls(record | {'created_ns': now_ns, 'reason': '', 'message': '', 'stopping': False})

    def remember(self, spec: Mapping[str, Any]) -> None:
        """Keep the fields of the spec that exec commands inherit."""
        self.surroundings = {k: spec[k] for k in SURROUNDINGS if k in spec}

    @property
    def running(self) -> bool:
        return bool(self.record['pid']) and not self.record['finished_ns']

    @property
    def lost_bytes(self) -> int:
        return self._log.lost_bytes if self._log else 0

    def marks(self, environ: bytes) -> bool:
        return f'{CONTAINER_VARIABLE}={self.record["id"]}\0'.encode() in environ

    def open_streams(self, spec: Mapping[str, Any]) -> tuple[list[int], bool]:
        """Descriptors for the child (the caller closes them after the fork) and whether they are a terminal."""
        self._log = LogFile(self.record['log'])
        self.tty = bool(spec.get('tty'))
        if self.tty:
            master, slave = os.openpty()
            self._order = [master]
            self._out = {master: LineSplitter(b'stdout')}
            self._stdin = os.dup(master) if spec.get('stdin') else -1
            return [slave, os.dup(slave), os.dup(slave)], True
        out, child_out = os.pipe2(os.O_CLOEXEC)
        err, child_err = os.pipe2(os.O_CLOEXEC)
        self._order = [out, err]
        self._out = {out: LineSplitter(b'stdout'), err: LineSplitter(b'stderr')}
        if spec.get('stdin'):
            child_in, self._stdin = os.pipe2(os.O_CLOEXEC)
        else:
            child_in = os.open(os.devnull, os.O_RDONLY | os.O_CLOEXEC)
        return [child_in, child_out, child_err], False

    def output_fds(self) -> list[int]:
        return list(self._out)

    def output(self, fd: int, data: bytes, now_ns: int) -> None:
        """Log `data` (empty: the stream ended) and copy it to attached clients."""
        splitter = self._out[fd]
        record = splitter.feed(data, now_ns) if data else splitter.end(now_ns)
        if record and self._log:
            self._log.write(record)
        for reader in self.readers(fd) if data else ():
            try:
                complete = os.write(reader, data) == len(data)
            except OSError:  # full or gone
                complete = False
            if not complete:
                self._detach(reader)

    def end_output(self, fd: int) -> None:
        which = self._order.index(fd)
        del self._out[fd]
        os.close(fd)
        for reader in [r for r, stream in self._attached.items() if stream == which or not self._out]:
            self._detach(reader)
        if not self._out and self._log:
            self._log.close()

    def attach(self, fds: Sequence[int]) -> None:
        for stream, fd in enumerate(fds):
            os.set_blocking(fd, False)
            self._attached[fd] = stream

    def readers(self, fd: int) -> list[int]:
        """The pipes of the clients that are attached to this output."""
        return [reader for reader, stream in self._attached.items() if stream == self._order.index(fd)]

    def full_reader(self, fd: int) -> int | None:
        """The pipe of an attached client that cannot take `select.PIPE_BUF` more bytes, if there is one."""
        for reader in self.readers(fd):
            poll = select.poll()
            poll.register(reader, select.POLLOUT)
            if not poll.poll(0):
                return reader
        return None

    def enlarge_pipes(self) -> None:
        """Enlarge the pipes of attached clients: the last output of an ended container cannot wait for them."""
        for reader in self._attached:
            with contextlib.suppress(OSError):  # an unprivileged user's budget for pipes may be spent
                fcntl.fcntl(reader, F_SETPIPE_SZ, ATTACH_PIPE_BYTES)

    def _detach(self, fd: int) -> None:
        del self._attached[fd]
        os.close(fd)

    def input_fd(self) -> int:
        return self._stdin

    def close_stdin(self) -> None:
        if self._stdin >= 0:
            os.close(self._stdin)
            self._stdin = -1

    def remove_logs(self) -> None:
        folder, name = os.path.split(self.record['log'])
        with contextlib.suppress(FileNotFoundError):
            for entry in os.listdir(folder):
                if entry == name or entry.startswith(f'{name}.'):
                    os.unlink(os.path.join(folder, entry))
