"""The parameters of a log query."""

import pytest

from kapi.server.loki.params import moment
from kcore.logql.model import QueryError


def test_a_time_that_is_neither_a_number_nor_a_date_is_refused():
    with pytest.raises(QueryError, match='start must be a Unix time or an RFC 3339 time, not "yesterday"'):
        moment({'start': ['yesterday']}, 'start', 0)
