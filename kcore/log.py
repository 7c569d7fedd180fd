"""structlog, set up once a process: a constant sentence, facts as keys, identity bound once.

Rules (from docs/decisions/0003): the event is a lower-case past-tense sentence without variables; the keys are
`object` (`ns/name`), `kind`, `uid`, `node`, `request`, `reconcile`, `term`, `index`, `rv`, `took_ms`, `err`;
error = a human should act, warning = degraded but handled, info = state changed, debug = per message. Never
Secret data, never whole objects.
"""

import contextlib
import logging
import sys
from contextvars import ContextVar
from typing import Literal

import structlog

from kcore.escaping import EscapingStream

Level = Literal['debug', 'info', 'warning', 'error']
LOG_DESCRIPTOR = ContextVar('DESCRIPTOR', default=2)
"""The descriptor of the running component's log. It is standard error, unless several components share the process."""


class _StandardError:
    """structlog's output. A full disk or a closed pipe costs log lines, never the work that wanted to write one."""

    def msg(self, line: str) -> None:
        with contextlib.suppress(OSError):
            sys.stderr.write(line + '\n')
            sys.stderr.flush()

    debug = info = warning = error = critical = exception = msg


class _LibraryHandler(logging.Handler):
    """Writes the records of the standard module `logging`, such as asyncio's, as structured lines."""

    def emit(self, record: logging.LogRecord) -> None:
        level = logging.ERROR if record.levelno >= logging.ERROR else logging.WARNING
        try:
            structlog.get_logger().log(
                logging.DEBUG if _is_about_closed_connection(record) else level,
                'a library reported a problem',
                logger=record.name,
                message=record.getMessage(),
                exc_info=record.exc_info,
            )
        except Exception:  # as in every handler, a record that cannot be formatted must not fail its caller
            self.handleError(record)


def _is_about_closed_connection(record: logging.LogRecord) -> bool:
    """Whether uvloop's TLS layer has used a connection that had closed. The protocol still gets `connection_lost`."""
    error = record.exc_info[1] if record.exc_info else None
    is_of_tls = record.name == 'asyncio' and str(record.msg).startswith('Fatal error on SSL protocol')
    return is_of_tls and isinstance(error, RuntimeError) and 'Transport closed=True' in str(error)


def setup(component: str, *, level: Level = 'info', json: bool | None = None, final: bool = True) -> None:
    """Log to standard error: readable lines on a terminal, one JSON object a line elsewhere (`json` overrides).

    final: no other setup follows in this process or its forks, so loggers keep this one, which is faster.
    """
    plain = not sys.stderr.isatty() if json is None else json
    has_colours = not isinstance(sys.stderr, EscapingStream)
    # With `rich` installed, the default formatter would print local variables, which may hold Secret data.
    console = structlog.dev.ConsoleRenderer(colors=has_colours, exception_formatter=structlog.dev.plain_traceback)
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
    logging.basicConfig(level=logging.WARNING, handlers=[_LibraryHandler()])
