"""The shim's loop: children, their output, their deadlines, and the agents that ask.

Theory: one thread, one `poll`. Signals arrive through a descriptor; every child is reaped, also orphans of containers:
nothing that a container starts can get away from the shim or outlive it (`pids`). When a container's first process
ends, what is left of it is killed. Each change of a record is written to `shim.json` (`state`) before it is published:
an agent that was away reads exit codes from there. An attempt is written before its program can run, so an attempt that
is unfinished after the shim's death counts as killed. A shim whose directory is removed ends with all it runs, since
no agent could find it any more.

Irreversible: for `Never` pods and ephemeral containers, the attempt is also synced, with both directories. An old
attempt's log and writable layer are removed when the next one starts.
"""

import contextlib
import os
import signal
import socket
from typing import Any

from knode.node.linux import host
from knode.runtime.shim.child import NOT_STARTED
from knode.runtime.shim.children import Children, Session
from knode.runtime.shim.client import Client
from knode.runtime.shim.container import Container, Record
from knode.runtime.shim.contract import SOCKET_FILE, TERM_GRACE_S
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.oom import OOM_KILLED, had_oom_kill
from knode.runtime.shim.outputs import Outputs
from knode.runtime.shim.pids import KILL, kill, kill_group
from knode.runtime.shim.sandbox import StartError
from knode.runtime.shim.server import BadRequest, Server
from knode.runtime.shim.state import STATE_FILE, ShimState, StateLog, latest

KEEP_ATTEMPTS = 2
"""Records and logs kept per container name: the current attempt and the one before (`logs --previous`)."""

SAVE_AGAIN_S = 1.0
"""Pause before records that could not be written are tried again: a disk that is full ends no container."""

PROTOCOL = 2
"""The version of the shim's protocol. The agent gives a shim of version 1 no new process."""


class Shim:
    """One pod's parent process; its working directory is the pod's directory."""

    def __init__(self, listener: socket.socket, children: type[Children]) -> None:
        self._state_log = StateLog()
        self._loop = Loop()
        self._server = Server(self._loop, listener, self, self._end_sessions)
        self._outputs = Outputs(self._loop, self._server.publish)
        self._containers: dict[str, Container] = {}
        self._children = children(self._containers, self._loop, self._changed)
        self._ticks = host.start_ticks(self._children.pids.shim)
        self._closing = self._unsaved = self._directory_gone = False
        self._adopt_state()

    # --- start and end

    def run(self, agent: Client) -> None:
        """Run the shim. `agent` requested it, and gets its state as the answer to request 0."""
        signals = host.hold_signals()
        self._loop.watch(signals, lambda _: self._on_signal(signals))
        self._save(sync=bool(self._containers))  # this replaces the file with the records of the previous shim
        agent.send({'id': 0, 'ok': self._state()})
        self._server.serve(agent)
        host.watch_removals('.')
        self._end_without_directory()
        while not self._closing or self._children.left:
            self._loop.run_once(self._timeout_ms())
            self._kill_overdue()
            if self._unsaved:
                self._save(sync=True)
        self._save(sync=True)
        self._server.flush()
        with contextlib.suppress(FileNotFoundError):
            os.unlink(SOCKET_FILE)

    def _end_without_directory(self) -> None:
        if not os.path.exists(SOCKET_FILE):
            self._directory_gone = True
            self._close(0.0)

    def _adopt_state(self) -> None:
        """Load the records of a previous shim that died. Its containers died with it."""
        if not os.access(STATE_FILE, os.R_OK):  # as nearly always; an exception in a fresh fork costs 50 µs
            return
        try:
            old = latest(host.read_file(STATE_FILE))
        except OSError, ValueError:
            return
        for record in old['containers']:
            if not record['finished_ns']:
                record.update(
                    finished_ns=host.wall_ns(), exit_code=137, signal=9, reason='Error', message='pod sandbox was lost'
                )
            self._containers[record['id']] = Container(record)

    def _state(self) -> ShimState:
        return {
            'version': PROTOCOL,
            'pid': self._children.pids.shim,
            'own_pids': self._children.pids.own,
            'traced': self._children.is_traced,
            'start_ticks': self._ticks,
            'containers': [c.record for c in self._containers.values()],
        }

    def _save(self, *, sync: bool) -> None:
        if self._directory_gone:  # a new file would make the removal of the directory fail
            return
        try:
            self._state_log.write(self._state(), sync=sync)
            self._unsaved = False
        except OSError:  # the disk is full
            self._unsaved = True

    # --- children

    def _on_signal(self, fd: int) -> None:
        numbers = host.read_signals(fd, from_outside=self._children.pids.own)
        if signal.SIGTERM in numbers:
            self._close(TERM_GRACE_S)
        if signal.SIGIO in numbers:
            self._end_without_directory()
        if signal.SIGCHLD in numbers:
            reaped = False
            for pid, code in self._children.ended():
                self._reaped(pid, code)
                reaped = True
            if reaped:
                self._children.sweep(closing=self._closing)

    def _reaped(self, pid: int, code: int) -> None:
        session = self._children.sessions.pop(pid, None)
        if session is not None:
            news = {'event': 'exec-exit', 'request': session.request, 'exit_code': code if code >= 0 else 128 - code}
            session.client.send(news)
        for c in self._containers.values():
            if c.running and c.pid == pid:
                self._finish(c, code)
                return

    def _changed(self, c: Container) -> None:
        self._save(sync=False)
        self._server.publish(c.record)

    def _finish(self, c: Container, code: int) -> None:
        c.enlarge_pipes()
        for fd in c.output_fds():
            self._outputs.read(c, fd, drain=True)
        c.record.update(
            finished_ns=host.wall_ns(),
            exit_code=code if code >= 0 else 128 - code,
            signal=-code if code < 0 else 0,
            reason='Completed' if code == 0 else 'Error',
        )
        if had_oom_kill(c.record['meta'].get('cgroups', ())):  # a starting agent removes the empty groups
            c.record['reason'] = OOM_KILLED
        c.deadline = None
        c.close_stdin()
        self._save(sync=True)
        self._server.publish(c.record)

    # --- deadlines

    def _timeout_ms(self) -> float | None:
        deadlines = [c.deadline for c in self._containers.values() if c.deadline is not None]
        if deadlines:
            return max(0.0, min(deadlines) - host.monotonic()) * 1000 + 1
        if self._closing:  # orphans of orphans may still be on their way to us
            return 50
        return SAVE_AGAIN_S * 1000 if self._unsaved else None

    def _kill_overdue(self) -> None:
        if self._closing:
            self._children.sweep(closing=True)
        now = host.monotonic()
        for c in self._containers.values():
            if c.deadline is not None and c.deadline <= now:
                c.deadline = None
                if c.running:
                    kill_group(c.pid, KILL)
                    kill(c.pid, KILL)

    def _stop(self, c: Container, grace_s: float) -> None:
        if not c.running:
            return
        if not c.record['stopping']:
            c.record['stopping'] = True
            self._changed(c)
            send = kill if c.surroundings.get('root') else kill_group  # an image's first process passes signals on
            send(c.pid, int(c.record['meta'].get('stop_signal') or signal.SIGTERM))
        deadline = host.monotonic() + grace_s
        c.deadline = deadline if c.deadline is None else min(c.deadline, deadline)

    def _close(self, grace_s: float) -> None:
        self._closing = True
        for c in self._containers.values():
            self._stop(c, grace_s)

    # --- operations

    def _end_sessions(self, client: Client) -> None:
        for pid, session in self._children.sessions.items():
            if session.client is client:
                send = kill if session.spares_children else kill_group
                send(pid, KILL)

    def _container(self, request: dict[str, Any]) -> Container:
        c = self._containers.get(request['container'])
        if c is None:
            raise BadRequest(f'container {request["container"]} not found')
        return c

    def op_status(self, client: Client, request: dict[str, Any], fds: list[int]) -> ShimState:
        return self._state()

    def op_start(self, client: Client, request: dict[str, Any], fds: list[int]) -> Record:
        """Start one container; a failure to start is a finished record, not an error."""
        if self._closing:
            raise BadRequest('the pod is closing')
        spec = request['spec']
        if spec['id'] in self._containers:  # a repeated request after a lost answer
            return self._containers[spec['id']].record
        self._forget_old(spec['name'])
        c = Container.create(spec, host.wall_ns())
        stdio, tty = c.open_streams(spec)
        self._containers[c.record['id']] = c
        try:
            if spec.get('start_error'):
                raise StartError(spec['start_error'])
            self._save_attempt(runs_once=bool(spec.get('runs_once')))
            self._children.start(c, spec, stdio, tty=tty)
        except StartError as e:
            now = host.wall_ns()
            c.record.update(finished_ns=now, exit_code=NOT_STARTED, reason='StartError', message=str(e))
        finally:
            for fd in stdio:
                os.close(fd)
        for fd in c.output_fds():
            os.set_blocking(fd, False)
            self._outputs.watch(c, fd)
        self._save(sync=False)
        self._server.publish(c.record, but=client)  # it gets the record as the answer
        return c.record

    def _save_attempt(self, *, runs_once: bool) -> None:
        """Save a new attempt before its program can run. Raises StartError.

        Only a container that must not run twice waits for the disk, and does not start if that is full.
        """
        self._save(sync=runs_once)
        if runs_once and self._unsaved:
            raise StartError("unable to start container process: the attempt cannot be recorded on the node's disk")

    def _forget_old(self, name: str) -> None:
        old = [c for c in self._containers.values() if c.record['name'] == name and not c.running]
        for c in sorted(old, key=lambda c: int(c.record['attempt']))[: -(KEEP_ATTEMPTS - 1)]:
            for fd in c.output_fds():
                self._loop.unwatch(fd)
                c.end_output(fd)
            c.remove_logs()
            del self._containers[c.record['id']]

    def op_stop(self, client: Client, request: dict[str, Any], fds: list[int]) -> None:
        self._stop(self._container(request), float(request['grace_s']))

    def op_signal(self, client: Client, request: dict[str, Any], fds: list[int]) -> None:
        c = self._container(request)
        if c.running:
            kill_group(c.pid, int(request['signal']))

    def op_annotate(self, client: Client, request: dict[str, Any], fds: list[int]) -> Record:
        """Merge the agent's facts, such as probe and hook results, into a record, so that they outlive the agent."""
        c = self._container(request)
        c.record['meta'].update(request['meta'])
        self._changed(c)
        return c.record

    def op_exec(self, client: Client, request: dict[str, Any], fds: list[int]) -> dict[str, int]:
        """Run an exec command in a container, on the descriptors that came with the request."""
        if self._closing:
            raise BadRequest('the pod is closing')
        c = self._container(request)
        if not c.running:
            raise BadRequest('container not running')
        if len(fds) != 3:
            raise BadRequest('exec needs three descriptors')
        session = Session(client, request['id'], c, 0, bool(request.get('spare_children')))
        return {'pid': self._children.run_beside(session, request['spec'], fds, tty=bool(request['tty']))}

    def op_attach(self, client: Client, request: dict[str, Any], fds: list[int]) -> dict[str, Any]:
        """Copy the container's output to the given pipes (stdout, stderr) and hand out its input, if it has one."""
        c = self._container(request)
        if not c.running:
            raise BadRequest('container not running')
        c.attach([os.dup(fd) for fd in fds])
        client.send_fd_next = c.input_fd()
        return {'tty': c.tty, 'stdin': c.input_fd() >= 0}

    def op_close_stdin(self, client: Client, request: dict[str, Any], fds: list[int]) -> None:
        self._container(request).close_stdin()

    def op_close(self, client: Client, request: dict[str, Any], fds: list[int]) -> None:
        """Stop every container, then end."""
        self._close(float(request['grace_s']))
        self._children.sweep(closing=True)
