"""Logging, as each process sets it up."""

from __future__ import annotations

import io
import json
import subprocess
import sys

import structlog

from kcore import log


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


def test_a_line_that_cannot_be_written_does_not_fail_the_caller():
    program = "from kcore import log; log.setup('x'); log.structlog.get_logger().info('lost'); print('went on')"
    with open('/dev/full', 'w') as full:
        said = subprocess.run([sys.executable, '-c', program], stdout=subprocess.PIPE, stderr=full, check=False)
    assert said.stdout == b'went on\n'


def test_a_later_setup_and_a_new_standard_error_reach_a_logger_in_use(monkeypatch):
    logger = structlog.get_logger()
    for component in ('supervisor', 'its fork'):
        monkeypatch.setattr(sys, 'stderr', stream := io.StringIO())
        log.setup(component, level='warning' if component == 'supervisor' else 'info', final=False)
        logger.info('started')
    assert json.loads(stream.getvalue()).items() >= {'event': 'started', 'component': 'its fork'}.items()
