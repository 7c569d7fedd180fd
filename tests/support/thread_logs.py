"""A pytest plugin that sends the log of other threads to the standard logger `kubeling`.

By default structlog prints to `sys.stdout`, which belongs to the running test. A server in a thread outlives that test.
Its lines would become part of a command's captured output, and it would die of a stream that `capfd` has just closed.
"""

import threading

import structlog

from kcore.loggers import to_standard_logger


def pytest_configure() -> None:
    structlog.configure(processors=[_divert, *structlog.get_config()['processors']])


def _divert(logger, method, event):
    if threading.current_thread() is not threading.main_thread():
        to_standard_logger(logger, method, event)
    return event
