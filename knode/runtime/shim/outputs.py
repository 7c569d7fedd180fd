"""Reads the output of containers, for their logs and for attached clients."""

import os
import select
from collections.abc import Callable

from knode.node.linux import host
from knode.runtime.shim.container import Container, Record
from knode.runtime.shim.loop import Loop


class Outputs:
    """Copies the output of a pod's containers to their logs and attached clients."""

    def __init__(self, loop: Loop, publish: Callable[[Record], None]) -> None:
        self._loop = loop
        self._publish = publish

    def watch(self, c: Container, fd: int) -> None:
        self._loop.watch(fd, lambda _: self._on_output(c, fd))

    def _on_output(self, c: Container, fd: int) -> None:
        """Read a container's output, but pause while an attached client is behind, as containerd does."""
        full = c.full_reader(fd)
        if full is None:
            self.read(c, fd, drain=False)
            return
        pipe = os.dup(full)

        def resume(events: int) -> None:
            self._loop.unwatch(pipe)
            os.close(pipe)
            if fd in c.output_fds():
                self.watch(c, fd)

        self._loop.unwatch(fd)
        self._loop.watch(pipe, resume, select.POLLOUT)

    def read(self, c: Container, fd: int, *, drain: bool) -> None:
        """Read once, or with `drain` all that is there. The descriptor is closed at the end of the stream."""
        lost = c.lost_bytes
        while True:
            try:
                data = os.read(fd, select.PIPE_BUF if c.readers(fd) else 1 << 16)
            except BlockingIOError:
                break
            except OSError:  # EIO: a terminal whose last process is gone
                data = b''
            c.output(fd, data, host.wall_ns())
            if not data:
                self._loop.unwatch(fd)
                c.end_output(fd)
                break
            if not drain:
                break
        if c.lost_bytes and not lost:
            c.record['message'] = 'log output was lost: the disk is full or failing'
            self._publish(c.record)
