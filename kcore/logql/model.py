"""Terms that the log store, the API server and `kctl` share."""

import re
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Literal, NotRequired, TypedDict

SECOND = 1_000_000_000
"""One second in nanoseconds, the unit of all times and durations."""
TIME_MAX = 2**63 - 1
API = '/loki/api/v1/'
AGENT_PATH = '/logstore'
OWN_LABELS = ('namespace', 'pod', 'container', 'node', 'stream')
LEVEL = 'detected_level'
LEVELS = ('trace', 'debug', 'info', 'warn', 'error', 'critical', 'fatal')
LINES_MAX = 5000
"""The largest `limit` of a log query; a larger one gets 400. `kctl` asks for further pages instead."""
SERIES_MAX = 500
"""The most series that a query may yield; with more it gets 400."""
TOO_MANY_SERIES = f'the query has more than {SERIES_MAX} series: combine them, as in sum by (pod) (...)'
NO_ANSWER = 'did not answer'
"""Part of the warning about a node whose lines are missing from a result."""
RESULT_BYTES_MAX = 4 << 20
"""The size of the lines that one node returns. A result that is cut has a warning."""
CUT = f'the result is incomplete: a node returns at most {RESULT_BYTES_MAX >> 20} MiB for one query'
SEARCH_S = 25.0
"""An agent gives up a query after this time."""

Labels = dict[str, str]
Entry = tuple[int, str, Labels]
"""A log entry: time, line and labels."""


class QueryError(ValueError):
    """The query is invalid or exceeds a limit."""


class Grant(TypedDict):
    """The logs of one namespace that a user may read."""

    since: int
    pods: list[str] | None
    """The names of the pods whose logs may be read; None for all."""
    starts: NotRequired[dict[str, int]]
    """If present, deleted pods are left out. The node fills in when each of its pods began, by name."""


@dataclass(frozen=True, slots=True)
class Search:
    """A request of the API server to the log store of one node."""

    kind: Literal['lines', 'samples', 'streams', 'tail']
    query: str
    start: int
    end: int
    """The end of the time range: exclusive for lines, while the last point of samples is at or before it."""
    limit: int = 100
    forward: bool = False
    step: int = SECOND
    grants: dict[str, Grant] | None = None
    """What the user may read, by namespace; None for everything."""
    positions: dict[str, int] | None = None
    """For a tail, the number of the next line by stream; None in its first request."""

    @property
    def points(self) -> range:
        return range(self.start, self.end + 1, self.step)


def nanoseconds(moment: datetime) -> int:
    return round(moment.timestamp() * 1e6) * 1000


def format_nano(time: int) -> str:
    """Format a time in nanoseconds as `2026-01-02T03:04:05.000000006Z`."""
    return f'{datetime.fromtimestamp(time // SECOND, UTC):%Y-%m-%dT%H:%M:%S}.{time % SECOND:09d}Z'


def label_name(text: str) -> str:
    """A valid name, formed as in Prometheus: `app.kubernetes.io/name` becomes `app_kubernetes_io_name`."""
    if text.isascii() and text.isidentifier():
        return text
    prefix = '_' if text[:1].isdigit() else ''
    return prefix + re.sub(r'[^A-Za-z0-9_]', '_', text)


def pod_label_name(key: str) -> str:
    """The stream label for a pod's label. It never replaces a label that the store sets."""
    name = label_name(key)
    return f'label_{name}' if name in OWN_LABELS or name == LEVEL or name.startswith('__') else name
