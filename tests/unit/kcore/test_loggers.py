"""Code in a user's program logs through the standard module, until that program configures structlog."""

import logging
from datetime import UTC, datetime

import structlog
from structlog.testing import capture_logs

from kcore.loggers import SOURCE, LibraryLogger


def test_an_event_goes_to_the_standard_logger_with_its_level_its_source_and_its_error(caplog):
    structlog.reset_defaults()
    caplog.set_level(logging.INFO, 'kubeling')
    log = LibraryLogger('test')
    error = ValueError('bad')
    log.debug('hidden')
    log.info('started', port=1, exc_info=False)
    with SOURCE.set(('scheduler', lambda: datetime(2026, 1, 1, 12, 30, tzinfo=UTC))):
        log.error('failed', pod='a', exc_info=error)
    assert caplog.record_tuples == [
        ('kubeling', logging.INFO, 'started port=1'),
        ('kubeling', logging.ERROR, '12:30:00 scheduler: failed pod=a'),
    ]
    assert [record.exc_info for record in caplog.records] == [None, (ValueError, error, None)]


def test_an_event_goes_only_to_structlog_once_that_is_configured(caplog):
    log = LibraryLogger('test')
    with capture_logs() as events:
        log.warning('slow', seconds=3)
    assert events == [{'event': 'slow', 'seconds': 3, 'log_level': 'warning'}]
    assert caplog.records == []
