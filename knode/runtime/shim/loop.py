"""The shim's event loop: one `poll`, one handler for each descriptor."""

import select
from collections.abc import Callable


class Loop:
    """Calls a handler for each descriptor that is ready."""

    def __init__(self) -> None:
        self._poll = select.poll()
        self._handlers: dict[int, Callable[[int], None]] = {}

    def watch(self, fd: int, handler: Callable[[int], None], events: int = select.POLLIN) -> None:
        """Call `handler` with the poll events whenever `fd` is ready or closed."""
        self._handlers[fd] = handler
        self._poll.register(fd, events)

    def watch_writable(self, fd: int, wanted: bool) -> None:
        self._poll.modify(fd, select.POLLIN | (select.POLLOUT if wanted else 0))

    def unwatch(self, fd: int) -> None:
        if self._handlers.pop(fd, None) is not None:
            self._poll.unregister(fd)

    def run_once(self, timeout_ms: float | None) -> None:
        for fd, events, handler in [(fd, events, self._handlers[fd]) for fd, events in self._poll.poll(timeout_ms)]:
            if self._handlers.get(fd) is handler:  # an earlier handler may have closed it and reused its number
                handler(events)
