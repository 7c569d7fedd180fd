"""The processes of a pod on a node that has one user id. Its tracer (`permissions`) is one more child of the shim.

A container of an image is traced from its start if it is not root, or if files need to get their owners from it. Any
other runs untraced, and each of its threads is traced from its first change of ids on. The tracer starts when it is
first needed, and ends with the pod's last running container.
"""

import functools
import json
import os
import select
import socket
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

from kcore.tracing import seccomp
from kcore.tracing.probe import why_not_traceable
from knode.node.linux import host, passing
from knode.runtime.shim.children import Children
from knode.runtime.shim.container import Container
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.namespaced import SYS_PTRACE, NamespaceSandbox
from knode.runtime.shim.permissions import calls
from knode.runtime.shim.permissions.engine import NOT_SWITCHED
from knode.runtime.shim.permissions.service import CheckingService, Request
from knode.runtime.shim.pids import KILL, kill
from knode.runtime.shim.sandbox import Spec, StartError
from knode.runtime.shim.seccomp_profile import SYS_ADMIN
from knode.runtime.shim.users import from_fork

DAC_OVERRIDE = 1
UNSEEN = "A process that switches user will keep seeing root: the agent's own sandbox has taken seccomp notifications"
FOR_DEBUGGERS = 'it has the capability SYS_PTRACE, and no debugger works in a container that is traced'
TRACER_ENDED = 'the tracer that checks its file permissions has ended'
_MOUNT_FIELDS = ('target', 'read_only', 'has_data', 'group', 'users')


class Machine(NamedTuple):
    """What the machine allows."""

    tracing_refusal: str
    has_listeners: bool
    """Whether a filter can send notifications. The kernel allows a process one listener, and WSL 2 has taken that."""


@functools.cache
def machine() -> Machine:
    """Try the machine, in forks. Shims inherit the result from the zygote."""
    try:
        os.close(from_fork(lambda _: seccomp.install(seccomp.build_filter(foreign=seccomp.ALLOW), listen=True)))
    except OSError:
        return Machine(why_not_traceable(), has_listeners=False)
    return Machine(why_not_traceable(), has_listeners=True)


class Plan(NamedTuple):
    """How a container of an image gets its users."""

    mounts: Sequence[dict[str, Any]]
    is_traced: bool
    """Whether it is traced from its start."""
    why_unchecked: str = ''


def plan(spec: Spec, allowed: Machine) -> Plan:
    mounts = [{name: mount[name] for name in _MOUNT_FIELDS} for mount in spec['mounts'] if not mount['layers']]
    if allowed.tracing_refusal:
        return Plan(mounts, False, allowed.tracing_refusal)
    kept = host.CAPABILITIES if spec['capabilities'] is None else spec['capabilities']
    if spec['root']['user'].partition(':')[0] not in {'', '0', 'root'}:
        is_debugger = SYS_PTRACE in kept and not spec['privileged']
        return Plan(mounts, not is_debugger, FOR_DEBUGGERS if is_debugger else '')
    writes_volume = any(mount['has_data'] and not mount['read_only'] for mount in mounts)
    has_owners = writes_volume or bool(spec['groups']) or DAC_OVERRIDE not in kept
    uses_kernel = (
        SYS_PTRACE in kept or SYS_ADMIN in kept
    )  # it debugs, or serves file systems that a tracer would wait for
    return Plan(mounts, (has_owners and not uses_kernel) or not allowed.has_listeners)


class PodTracer:
    """A running tracer, as the shim and its forks use it."""

    def __init__(self) -> None:
        """Fork the tracer. Raises OSError."""
        self.requests, inside = socket.socketpair()
        self.reports, reporting = os.pipe()
        os.set_blocking(self.reports, False)
        self.pid = os.fork()
        if self.pid == 0:
            try:
                CheckingService(inside, reporting).run()
            except BaseException as e:
                sys.excepthook(type(e), e, e.__traceback__)
            finally:
                os._exit(1)
        inside.close()
        os.close(reporting)

    def send(self, request: Request, *listener: int) -> int:
        """Send a request, and return the descriptor on which its answer arrives. Raises OSError."""
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                passing.send_with_fds(self.requests, b'.', theirs.fileno(), *listener)
            ours.sendall(json.dumps(request).encode(), socket.MSG_NOSIGNAL)
            ours.shutdown(socket.SHUT_WR)
            return ours.detach()


class OneIdSandbox(NamespaceSandbox):
    """Gives the processes of images the filter that their container's plan calls for."""

    def __init__(self) -> None:
        super().__init__()
        self.plans: dict[str, Plan] = {}
        """By the ids of the running containers."""
        self.tracer: PodTracer | None = None

    def request(self, spec: Spec) -> Request:
        return Request(spec['id'], self.plans[spec['id']].mounts, spec['uid'], spec['gid'], spec['groups'])

    def enter(self, spec: Spec, *, beside: int, tty: bool, report: int) -> None:
        self.kept_open = [self.tracer.requests.fileno()] if self.tracer else []
        super().enter(spec, beside=beside, tty=tty, report=report)

    def become_user(self, spec: Spec, *, first: bool) -> dict[str, int]:
        made = super().become_user(spec, first=first)
        planned = self.plans.get(spec['id'])
        if planned is None:
            return made
        if planned.is_traced:
            self._be_traced(spec)
        elif spec['uid'] or not machine().has_listeners:
            seccomp.install(calls.unchecked(spec['uid'], spec['gid']))
        else:
            made['listener'] = seccomp.install(calls.notifying(spec['gid']), listen=True)
        return made

    def _be_traced(self, spec: Spec) -> None:
        assert self.tracer
        overrides = spec['capabilities'] is None or DAC_OVERRIDE in spec['capabilities']
        is_filtered = bool(spec['uid']) or not overrides
        answer = host.read_all(self.tracer.send(self.request(spec)._replace(is_filtered=is_filtered)))
        if answer != b'.':
            raise OSError(0, f'tracer: {answer.decode() or "it has ended"}')
        seccomp.install(calls.WHOLE if is_filtered else calls.of_root(spec['gid']))


class OneIdChildren(Children):
    """Starts, reaps and kills the processes of a pod, and its tracer."""

    def __init__(self, containers: Mapping[str, Container], loop: Loop, changed: Callable[[Container], None]) -> None:
        super().__init__(containers, loop, changed)
        self._sandbox = self._one_id = OneIdSandbox()
        self._served: set[str] = set()
        """The containers that depend on the tracer."""

    @staticmethod
    def refusals() -> dict[str, str]:
        return {'permissions': machine().tracing_refusal}

    def start(self, c: Container, spec: dict[str, Any], stdio: Sequence[int], *, tty: bool) -> None:
        if not spec['root']:
            super().start(c, spec, stdio, tty=tty)
            return
        planned = self._one_id.plans[spec['id']] = plan(spec, machine())
        facts = c.record['meta']
        facts['checks_permissions'] = not planned.why_unchecked
        if planned.is_traced:
            self._tracer_for(c)
        super().start(c, spec, stdio, tty=tty)
        user = facts['user']
        if planned.why_unchecked:
            user['supplementalGroups'] = [user['gid']]
            if user['uid'] or spec['groups']:
                facts['permissions_error'] = planned.why_unchecked
            if not (user['uid'] or machine().has_listeners):
                facts['switch_error'] = UNSEEN

    def _tracer_for(self, c: Container) -> PodTracer:
        """The tracer, which is started if the pod has none. Raises StartError."""
        tracer = self._one_id.tracer
        if tracer is None:
            try:
                tracer = self._one_id.tracer = PodTracer()
            except OSError as e:
                raise StartError(f'unable to start container process: tracer: {e.strerror}') from e
            self._loop.watch(tracer.reports, self._on_reports)
        self._served.add(c.record['id'])
        return tracer

    def _listen(self, c: Container, listener: int) -> None:
        """Pass a listener on to the tracer at its first notification. Most containers never send one."""

        def on_event(events: int) -> None:
            self._loop.unwatch(listener)
            try:
                if events & select.POLLIN and c.running:
                    request = self._one_id.request(c.surroundings)._replace(first=c.pid)
                    os.close(self._tracer_for(c).send(request, listener))
            except OSError, StartError:
                _end(c)
            finally:
                os.close(listener)

        if listener >= 0:
            self._loop.watch(listener, on_event)

    def sweep(self, *, closing: bool) -> None:
        super().sweep(closing=closing)
        running = {name for name, c in self._containers.items() if c.running}
        self._one_id.plans = {name: planned for name, planned in self._one_id.plans.items() if name in running}
        self._served &= running
        if not running:
            self._end_tracer()

    def ended(self) -> Iterator[tuple[int, int]]:
        for pid, code in super().ended():
            if self._one_id.tracer and pid == self._one_id.tracer.pid:
                self._end_tracer(is_reaped=True)
            yield pid, code

    def _on_reports(self, events: int) -> None:
        self._read_reports() if events & select.POLLIN else self._end_tracer()

    def _read_reports(self) -> None:
        """Note in the containers' records what the tracer has reported."""
        assert self._one_id.tracer
        reports = map(json.loads, os.read(self._one_id.tracer.reports, 1 << 20).splitlines())
        for c, text in [(self._containers[name], text) for name, text in reports if name in self._containers]:
            if text.startswith(NOT_SWITCHED):
                c.record['meta'].setdefault('switch_error', text.removeprefix(NOT_SWITCHED))
            else:
                c.record['meta'].setdefault('refused_calls', []).append(text)
            self._changed(c)

    def _end_tracer(self, *, is_reaped: bool = False) -> None:
        """End the tracer, or clean up after it. The containers that depend on it end too."""
        tracer = self._one_id.tracer
        if tracer is None:
            return
        if not is_reaped:
            kill(tracer.pid, KILL)
            os.waitpid(tracer.pid, 0)
        self._read_reports()
        self._loop.unwatch(tracer.reports)
        os.close(tracer.reports)
        tracer.requests.close()
        self._one_id.tracer = None
        for name in self._served & self._containers.keys():
            _end(self._containers[name])
        self._served = set()


def _end(c: Container) -> None:
    if c.running:
        c.record['message'] = TRACER_ENDED
        kill(c.pid, KILL)
