"""Installs the guard's hooks in this process. Python cannot remove an audit hook, so they ask for the current guard."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from typing import Any

from .connections import ConnectionHooks, Current, Guard
from .own import ALLOW_VARIABLE
from .processes import ProcessHooks


class GuardHooks:
    def __init__(self, current: Current) -> None:
        def unless_allowed() -> Guard | None:
            guard = current()
            return None if guard is None or os.environ.get(ALLOW_VARIABLE) else guard

        self._connections = ConnectionHooks(unless_allowed)
        self._processes = ProcessHooks(unless_allowed)
        handlers: dict[str, Callable[..., None]] = self._connections.events | self._processes.events
        handlers['socket.__new__'] = lambda *_: self.wrap_libraries()  # each event loop makes one

        def audit(event: str, args: tuple[Any, ...]) -> None:
            if event in handlers:
                handlers[event](*args)

        sys.addaudithook(audit)

    def wrap_libraries(self) -> None:
        """Wrap the libraries that have been imported. Importing them here would slow down every child process."""
        self._connections.wrap_libraries()
        self._processes.wrap_libraries()
