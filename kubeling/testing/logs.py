"""Sends the components' log to the standard logger `kubeling`. The structlog output of other code stays as it is."""

import logging
from collections.abc import MutableMapping
from contextvars import ContextVar
from typing import Any

import structlog

from kcore.env import Clock

SOURCE: ContextVar[tuple[str, Clock] | None] = ContextVar('SOURCE', default=None)
"""The component whose code runs, and its clock."""
_LOGGER = logging.getLogger('kubeling')
_LOGGER.addHandler(logging.NullHandler())
_LEVELS = {'debug': logging.DEBUG, 'info': logging.INFO, 'warning': logging.WARNING}


def install() -> None:
    processors = structlog.get_config()['processors']
    if not isinstance(processors, list):
        structlog.configure(processors=[_divert, *processors])
    elif _divert not in processors:
        processors.insert(0, _divert)  # in place, for loggers that have cached the list


def _divert(_: Any, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    source = SOURCE.get()
    if source is None:
        return event
    level = _LEVELS.get(method, logging.ERROR)
    if _LOGGER.isEnabledFor(level):
        (name, clock) = source
        text = event.pop('event')
        error = event.pop('exc_info', None)
        facts = ' '.join(f'{k}={v}' for k, v in {**structlog.contextvars.get_contextvars(), **event}.items())
        _LOGGER.log(level, '%s %s: %s %s', f'{clock.wall():%H:%M:%S}', name, text, facts, exc_info=error or None)
    raise structlog.DropEvent
