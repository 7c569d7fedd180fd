"""The processes of a pod: containers, exec commands, and the orphans of both."""

import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, NamedTuple

from knode.node.linux import host
from knode.runtime.shim import own_ids, pause
from knode.runtime.shim.child import Started, spawn
from knode.runtime.shim.client import RECEIVE_BYTES, Client
from knode.runtime.shim.container import Container
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.namespaced import NamespaceSandbox
from knode.runtime.shim.pids import ALL_PROCESSES, KILL, Pids, keep_namespace, kill, kill_group
from knode.runtime.shim.sandbox import ShimSandbox, StartError


class Session(NamedTuple):
    """A command that was started in a container by exec."""

    client: Client
    request: int
    """The id of the request, with which the exit code is sent."""
    container: Container
    host_pid: int
    spares_children: bool
    """Whether only the command is killed if its client leaves, and not its process group."""


class Children:
    """Starts, reaps and kills the processes of a pod."""

    is_traced = False

    def __init__(self, containers: Mapping[str, Container], loop: Loop, changed: Callable[[Container], None]) -> None:
        """changed: called when a running container's record has changed."""
        self.pids = Pids()
        self.sessions: dict[int, Session] = {}
        """The running exec sessions, by pid."""
        self._containers = containers
        self._changed = changed
        namespaces = NamespaceSandbox()
        self._sandbox: ShimSandbox = namespaces
        self._users = namespaces.users
        self._helpers: set[int] = set()
        """The pids of the children that belong to the sandbox, and to no container."""
        self._own_ids: own_ids.OwnIds | None = None
        self._loop = loop
        self._pause: pause.Pause | None = None

    def start(self, c: Container, spec: dict[str, Any], stdio: Sequence[int], *, tty: bool) -> None:
        """Start a container's process. Raises StartError."""
        spec['own_proc'] = self.pids.own
        spec['own_mounts'] = bool(self.pids.own or spec['root'] or spec['mounts'] or spec['read_only_root'])
        spec['own_mounts'] |= bool(spec.get('cgroup_view') or spec.get('layer'))
        if spec.get('own_users'):
            try:
                spec['own_ids'] = self._own_ids = self._own_ids or own_ids.make(self._users)
            except OSError as e:
                raise StartError(f'unable to start container process: user namespace: {e.strerror}') from e
        try:
            started = self._spawn(c, spec, stdio, tty=tty)
        except OSError as e:
            raise StartError(f'unable to start container process: PID namespace: {e.strerror}') from e
        c.pid = started.pid
        if c.keeper:  # the list is in the order of their starts
            c.record['keeper'] = host.children(self.pids.shim)[-2]
        c.record.update(pid=started.host_pid, start_ticks=host.start_ticks(started.host_pid), started_ns=host.wall_ns())
        c.remember(spec | started.resolved)
        user = started.resolved
        if user:
            c.record['meta']['user'] = {'uid': user['uid'], 'gid': user['gid'], 'supplementalGroups': user['groups']}
        self._listen(c, started.listener)

    def _listen(self, c: Container, listener: int) -> None:
        """Take over the `listener` of a process that has started. Only the sandbox of `one_id` gives any."""

    @staticmethod
    def refusals() -> dict[str, str]:
        """Why the machine lacks each feature that only this kind of pod needs, as for `probe.look`."""
        return {}

    def _spawn(self, c: Container, spec: dict[str, Any], stdio: Sequence[int], *, tty: bool) -> Started:
        """Start the container in the PID namespace that its spec asks for."""
        target = self._containers.get(spec['pids_of'])
        if target and target.running:
            with self.pids.beside(target.pid):
                return spawn(spec, stdio, self._sandbox, tty=tty)
        if not self.pids.own or (spec['share_pids'] and self._shares_with_shim(spec)):
            return spawn(spec, stdio, self._sandbox, tty=tty)
        if spec['share_pids']:
            with self.pids.inside(self._shared_pids()):
                return spawn(spec, stdio, self._sandbox, tty=tty)
        with self.pids.new():
            if spec['root']:
                return spawn(spec, stdio, self._sandbox, tty=tty)
            c.keeper = keep_namespace()
            try:
                return spawn(spec, stdio, self._sandbox, tty=tty)
            except StartError:
                kill(c.keeper, KILL)
                raise

    def _shares_with_shim(self, spec: Mapping[str, Any]) -> bool:
        """Whether the pod's shared PID namespace is the shim's, since its first container has the machine's files."""
        programs = (c for c in self._containers.values() if c.running and not c.keeper and not c.surroundings['root'])
        return self._pause is None and (not spec['root'] or any(programs))

    def _shared_pids(self) -> int:
        """The PID namespace that the pod's containers share. It is made for the first of them. Raises OSError."""
        if self._pause is None:
            with self.pids.new():
                self._pause = pause.start()
            reaped = self._pause.reaped
            self._loop.watch(reaped, lambda _: self._on_reaped(reaped))
        return self._pause.namespace

    def _on_reaped(self, reaped: int) -> None:
        """An orphan has ended, and may have left others."""
        if os.read(reaped, RECEIVE_BYTES):
            self._sweep_orphans([c for c in self._containers.values() if c.running])
        else:
            self._forget_pause()

    def _forget_pause(self) -> None:
        if self._pause is not None:
            self._loop.unwatch(self._pause.reaped)
            self._pause.close()
            self._pause = None

    def run_beside(self, session: Session, spec: Mapping[str, Any], stdio: Sequence[int], *, tty: bool) -> int:
        """Start an exec command in a container's namespaces, and return its pid. Raises StartError."""
        c = session.container
        try:
            with self._beside(c) as process:
                started = spawn({**c.surroundings, **spec}, stdio, self._sandbox, tty=tty, beside=process)
        except OSError as e:
            raise StartError(f'unable to start container process: {e.strerror}') from e
        self.sessions[started.pid] = session._replace(host_pid=started.host_pid)
        self._listen(c, started.listener)
        return started.pid

    def _beside(self, c: Container) -> AbstractContextManager[int]:
        return self.pids.beside(c.pid)

    def ended(self) -> Iterator[tuple[int, int]]:
        """Reap the children that have ended: the pid of each, and its exit code or its negated signal number."""
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            yield pid, os.waitstatus_to_exitcode(status)

    @property
    def left(self) -> bool:
        """Whether the shim has children to wait for before it exits. Those in its own PID namespace end with it."""
        running = any(c.running for c in self._containers.values())
        return running or (not self.pids.own and bool(host.children(self.pids.shim)))

    def sweep(self, *, closing: bool) -> None:
        """Kill what ended containers left behind. closing: also kill the exec commands of the other containers."""
        for c in self._containers.values():
            if not c.running and not c.swept:
                c.swept = True
                kill_group(c.pid, KILL)
                if c.keeper:
                    kill(c.keeper, KILL)
        for pid, session in self.sessions.items():
            if closing or not session.container.running:
                kill_group(pid, KILL)
        alive = [c for c in self._containers.values() if c.running]
        if self.pids.own and not alive:
            kill(ALL_PROCESSES, KILL)
            self._forget_pause()
        elif not self.pids.own or any(not c.keeper for c in alive):
            self._sweep_orphans(alive)

    def _sweep_orphans(self, alive: Sequence[Container]) -> None:
        """Kill orphans of ended containers. They have become children of process 1 of a shared PID namespace."""
        known = {c.record['pid'] for c in alive} | {s.host_pid for s in self.sessions.values()}
        orphans = (
            self.pids.orphans(known | self._helpers) if self._pause is None else host.children(self._pause.host_pid)
        )
        for pid in orphans:
            # Without a mark its container is unknown: it lives as long as any container does.
            mark = host.environ(pid)
            if not alive or any(c.marks(mark) for c in self._containers.values() if not c.running):
                self.pids.kill_orphan(pid)
