"""The processes of a traced pod. Its tracer is one more child of the shim, and starts with the first container."""

import contextlib
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from knode.runtime.shim.children import Children
from knode.runtime.shim.container import Container
from knode.runtime.shim.contract import TRACER_DIRECTORY
from knode.runtime.shim.loop import Loop
from knode.runtime.shim.sandbox import StartError
from knode.runtime.shim.traced import TracingSandbox, hide_abstract_sockets


def _keeps_to_itself(spec: Mapping[str, Any]) -> bool:
    """Whether the pod of a container needs no abstract socket and no process of the machine.

    The kernel can then enforce that for the shim, of which all containers and exec commands are children.
    """
    return bool(spec['root']) and not any(spec.get(name) for name in ('privileged', 'host_network', 'host_pids'))


class TracedChildren(Children):
    """Starts, reaps and kills the processes of a pod under its tracer."""

    is_traced = True

    def __init__(self, containers: Mapping[str, Container], loop: Loop, changed: Callable[[Container], None]) -> None:
        super().__init__(containers, loop, changed)
        self._loop = loop
        self._tracing: TracingSandbox | None = None
        self._has_started = False

    def start(self, c: Container, spec: dict[str, Any], stdio: Sequence[int], *, tty: bool) -> None:
        if self._tracing is None:
            try:
                if not self._has_started and _keeps_to_itself(spec):
                    hide_abstract_sockets()
                self._has_started = True
                tracing = TracingSandbox(os.path.abspath(TRACER_DIRECTORY), spec.get('network'))
            except OSError as e:
                raise StartError(f'unable to start container process: tracer: {e.strerror}') from e
            self._sandbox = self._tracing = tracing
            self._helpers = {tracing.tracer.pid}
            self._loop.watch(tracing.tracer.reports, lambda _: self._read_reports(tracing))
        super().start(c, spec, stdio, tty=tty)

    @contextlib.contextmanager
    def _beside(self, c: Container) -> Iterator[int]:
        """A descriptor of the container's process. No namespace is joined, and gVisor has no pidfd."""
        process = os.open(f'/proc/{c.pid}', os.O_RDONLY | os.O_DIRECTORY)
        try:
            yield process
        finally:
            os.close(process)

    def ended(self) -> Iterator[tuple[int, int]]:
        for pid, code in super().ended():
            if pid in self._helpers:
                self._end_tracer()
            yield pid, code

    def sweep(self, *, closing: bool) -> None:
        super().sweep(closing=closing)
        if closing and not any(c.running for c in self._containers.values()):
            self._end_tracer()

    def _read_reports(self, tracing: TracingSandbox) -> None:
        """Note the system calls that the tracer has refused in the containers' records."""
        reports = tracing.tracer.read_reports()
        if not reports:
            self._end_tracer()
        for container_id, call in reports:
            c = self._containers.get(container_id)
            if c is not None:
                c.record['meta'].setdefault('refused_calls', []).append(call)
                self._changed(c)

    def _end_tracer(self) -> None:
        """End the tracer, or clean up after it. Its containers end with it, and the next one starts another."""
        tracing = self._tracing
        if tracing is None:
            return
        self._tracing = None
        self._helpers = set()
        self._loop.unwatch(tracing.tracer.reports)
        try:
            tracing.close()
        except OSError as e:
            for c in self._containers.values():
                if c.running:
                    c.record['message'] = str(e.strerror)
