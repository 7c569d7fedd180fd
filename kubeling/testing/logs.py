"""Sends the components' log to the standard logger `kubeling`. The structlog output of other code stays as it is."""

from collections.abc import MutableMapping
from typing import Any

import structlog

from kcore.loggers import SOURCE, to_standard_logger


def install() -> None:
    processors = structlog.get_config()['processors']
    if not isinstance(processors, list):
        structlog.configure(processors=[_divert, *processors])
    elif _divert not in processors:
        processors.insert(0, _divert)  # in place, for loggers that have cached the list


def _divert(logger: Any, method: str, event: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    if SOURCE.get() is not None:
        to_standard_logger(logger, method, event)
    return event
