"""The log of a test cluster's components is kept apart from the user's own structlog output."""

import contextvars
from datetime import UTC, datetime

import structlog
from structlog.testing import LogCapture

from kcore.loggers import SOURCE
from kubeling.testing import logs


def test_only_the_log_of_components_goes_to_the_standard_logger(caplog):
    own = LogCapture()
    structlog.configure(processors=[own])
    logs.install()

    def component():
        SOURCE.set(('api', lambda: datetime(2030, 1, 1, 12, tzinfo=UTC)))
        structlog.get_logger().error('of a component')

    contextvars.copy_context().run(component)
    structlog.get_logger().error('of the user')
    assert [entry['event'] for entry in own.entries] == ['of the user']
    [record] = caplog.records
    assert (record.name, record.getMessage().strip()) == ('kubeling', '12:00:00 api: of a component')
