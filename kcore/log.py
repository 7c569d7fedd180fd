"""structlog, set up once a process: a constant sentence, facts as keys, identity bound once.

Rules (from docs/decisions/0003): the event is a lower-case past-tense sentence without variables; the keys are
`object` (`ns/name`), `kind`, `uid`, `node`, `request`, `reconcile`, `term`, `index`, `rv`, `took_ms`, `err`;
error = a human should act, warning = degraded but handled, info = state changed, debug = per message. Never
Secret data, never whole objects.
"""

from __future__ import annotations

import contextlib
import logging
import sys
from contextvars import ContextVar
from typing import Literal

import structlog

Level = Literal['debug', 'info', 'warning', 'error']
DESCRIPTOR = ContextVar('DESCRIPTOR', default=2)
"""The descriptor of the running component's log. It is standard error, unless several components share the process."""


class _StandardError:
    """structlog's output. A full disk or a closed pipe costs log lines, never the work that wanted to write one."""

    def msg(self, line: str) -> None:
        with contextlib.suppress(OSError):
            sys.stderr.write(line + '\n')
            sys.stderr.flush()

    debug = info = warning = error = critical = exception = msg


def setup(component: str, *, level: Level = 'info', json: bool | None = None, final: bool = True) -> None:
    """Log to standard error: readable lines on a terminal, one JSON object a line elsewhere (`json` overrides).

    final: no other setup follows in this process or its forks, so loggers keep this one, which is faster.
    """
    plain = not sys.stderr.isatty() if json is None else json
    # With `rich` installed, the default formatter would print local variables, which may hold Secret data.
    console = structlog.dev.ConsoleRenderer(exception_formatter=structlog.dev.plain_traceback)
    renderer: structlog.types.Processor = structlog.processors.JSONRenderer() if plain else console
    structlog.configure(
        processors=[
            structlog.contextvars.merge_contextvars,
            structlog.processors.add_log_level,
            structlog.processors.TimeStamper(fmt='iso', utc=True, key='ts'),
            *([structlog.processors.format_exc_info] if plain else []),
            renderer,
        ],
        wrapper_class=structlog.make_filtering_bound_logger(getattr(logging, level.upper())),
        logger_factory=lambda *_: _StandardError(),
        cache_logger_on_first_use=final,
    )
    structlog.contextvars.bind_contextvars(component=component)
    # Libraries that log through the standard module: their warnings matter, their chatter does not.
    logging.basicConfig(level=logging.WARNING, stream=sys.stderr, format='%(levelname)s %(name)s %(message)s')
