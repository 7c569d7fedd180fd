"""Servers of the standard library, run on a thread for the length of a test."""

import socketserver
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager


@contextmanager
def serving[Server: socketserver.BaseServer](server: Server) -> Iterator[Server]:
    """Run a server during the block. At its end, raise the errors of its handlers, which `socketserver` only prints."""
    errors: list[Exception] = []

    def remember(*_: object) -> None:
        error = sys.exception()
        if isinstance(error, Exception) and not isinstance(error, ConnectionError):  # a client may hang up
            errors.append(error)

    server.handle_error = remember  # type: ignore[method-assign]
    thread = threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True)
    with server:
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
    if errors:
        raise ExceptionGroup("The test's server failed.", errors)
