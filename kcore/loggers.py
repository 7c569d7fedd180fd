"""The loggers of code that also runs in a user's program, where structlog's default would print every line.

Until the program configures structlog, as `kcore.log` does for ours, their events go to the standard logger `kubeling`.
That is silent until the program configures `logging`.
"""

import logging
from collections.abc import Callable, MutableMapping
from contextvars import ContextVar
from datetime import datetime
from typing import Any, NoReturn

import structlog

SOURCE: ContextVar[tuple[str, Callable[[], datetime]] | None] = ContextVar('SOURCE', default=None)
"""The component of a test cluster whose code runs, and its clock."""
_STANDARD = logging.getLogger('kubeling')
_STANDARD.addHandler(logging.NullHandler())
_LEVELS = {'debug': logging.DEBUG, 'info': logging.INFO, 'warning': logging.WARNING}


def to_standard_logger(_: Any, method: str, event: MutableMapping[str, Any]) -> NoReturn:
    """A last processor of structlog, which passes the event to the standard logger `kubeling`."""
    level = _LEVELS.get(method, logging.ERROR)
    if _STANDARD.isEnabledFor(level):
        prefix = ''
        if source := SOURCE.get():
            name, now = source
            prefix = f'{now():%H:%M:%S} {name}: '
        text = event.pop('event')
        error = event.pop('exc_info', None)
        facts = ' '.join(f'{k}={v}' for k, v in {**structlog.contextvars.get_contextvars(), **event}.items())
        _STANDARD.log(level, '%s%s %s', prefix, text, facts, exc_info=error or None)
    raise structlog.DropEvent


_UNCONFIGURED = structlog.wrap_logger(_STANDARD, processors=[to_standard_logger])


class LibraryLogger:
    """A logger with the methods of `structlog.get_logger(name)`."""

    def __init__(self, name: str) -> None:
        self._configured = structlog.get_logger(name)

    def __getattr__(self, method: str) -> Any:
        return getattr(self._configured if structlog.is_configured() else _UNCONFIGURED, method)
