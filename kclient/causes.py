"""State the cause of writes, so that `kctl why` and `kctl history` can show it.

Writes inside `with caused_by(Cause(...))` get the header `Kubeling-Cause`.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

from kcore.contracts.causes import Cause

CURRENT: ContextVar[Cause | None] = ContextVar('cause', default=None)


@contextmanager
def caused_by(cause: Cause) -> Iterator[None]:
    """Every write inside the block carries `cause`, also the writes of tasks that the block starts."""
    token = CURRENT.set(cause)
    try:
        yield
    finally:
        CURRENT.reset(token)
