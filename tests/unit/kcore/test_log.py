"""Logging, as each process sets it up."""

import io
import json
import logging
import sys

import pytest
import structlog

from kcore import log
from kcore.escaping import EscapingStream


def test_a_traceback_on_a_terminal_shows_no_local_variables(monkeypatch):
    monkeypatch.setattr(sys, 'stderr', stream := io.StringIO())
    log.setup('x', json=False, final=False)
    password = 'a' * 3 + 'secret'
    try:
        raise ValueError(len(password))
    except ValueError:
        structlog.get_logger().exception('failed')
    assert 'ValueError: 9' in stream.getvalue()
    assert password not in stream.getvalue()


def test_a_later_setup_and_a_new_standard_error_reach_a_logger_in_use(monkeypatch):
    logger = structlog.get_logger()
    for component in ('supervisor', 'its fork'):
        monkeypatch.setattr(sys, 'stderr', stream := io.StringIO())
        log.setup(component, level='warning' if component == 'supervisor' else 'info', final=False)
        logger.info('started')
    assert json.loads(stream.getvalue()).items() >= {'event': 'started', 'component': 'its fork'}.items()


@pytest.mark.parametrize(
    ('cause', 'level'),
    [
        ('unable to perform operation on <TCPTransport closed=True reading=False 0x1>; the handler is closed', 'debug'),
        ('anything else', 'error'),
    ],
)
def test_a_record_of_asyncio_is_one_json_line_and_a_closed_connection_is_no_error(monkeypatch, cause, level):
    monkeypatch.setattr(sys, 'stderr', stream := io.StringIO())
    monkeypatch.setattr(logging.root, 'handlers', [])
    log.setup('x', level='debug', final=False)
    message = 'Fatal error on SSL protocol\nprotocol: <uvloop.loop.SSLProtocol>'
    logging.getLogger('asyncio').error(message, exc_info=RuntimeError(cause))
    line = json.loads(stream.getvalue())
    assert line.items() >= {'level': level, 'logger': 'asyncio', 'message': message, 'component': 'x'}.items()
    assert cause in line['exception']


@pytest.mark.parametrize(('kind', 'has_colours'), [(io.TextIOWrapper, True), (EscapingStream, False)])
def test_a_stream_that_would_spell_out_the_colours_gets_none(monkeypatch, kind, has_colours):
    monkeypatch.setattr(sys, 'stderr', stream := kind(io.BytesIO(), 'utf-8'))
    log.setup('x', json=False, final=False)
    structlog.get_logger().info('started')
    written = stream.buffer.getvalue()
    assert b'started' in written
    assert (b'[0m' in written) == has_colours
