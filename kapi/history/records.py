"""What the history stores. Times are microseconds since the epoch."""

import re
from datetime import UTC, datetime, timedelta
from typing import Literal, NamedTuple

from kapi.registry.addresses import RANGES_PREFIX
from kapi.storage.base import Event
from kapi.storage.cache import MASTER_LEASES, RELEASE_PREFIX
from kcore.meta.times import format_micro

SECOND = 1_000_000
FOREVER = 2**62
NOTE_PREFIX = '/registry/historynotes/'
LEASE_PREFIX = '/registry/coordination.k8s.io/leases/'
UNRECORDED = ('/registry/events/', MASTER_LEASES, NOTE_PREFIX, RANGES_PREFIX, RELEASE_PREFIX)
REMARK = '!'
"""The prefix that turns an object's key into the key of a remark about the object."""
MILESTONE = '@'
"""The prefix that turns an object's key into the key of an item of the timeline."""
TOO_LARGE = 'the largest objects and the most frequent changes do not fit into the history (see --history-max-mib)'
"""Why a record has no value, as responses say it."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_HOLDER = re.compile(rb'"holderIdentity":"[^"]*"')

RecordType = Literal['created', 'updated', 'deleted', 'observed', 'refused', 'verdicts', 'milestone']
"""The type of a record.

`observed` is a version in a snapshot. `refused` and `verdicts` are remarks: requests that changed nothing.
"""


class RequestNote(NamedTuple):
    """What the API server knows about the request behind a write. New fields go to the end."""

    user: str
    impersonator: str = ''
    agent: str = ''
    verb: str = ''
    subresource: str = ''
    audit_id: str = ''
    cause: str = ''
    """The request's cause header, unparsed."""


class Record(NamedTuple):
    key: str
    at: int
    type: RecordType
    rv: int
    value: bytes
    """Empty for a version of an object that was too large to record, or that stands for thinned ones."""
    note: tuple[str, ...] | None = None
    """The fields of the `RequestNote` that describes the request behind this record, if it is known."""


class Gap(NamedTuple):
    """A period in which changes may be missing."""

    start: int
    end: int
    reason: str

    def text(self) -> str:
        start, end = (f'{time_text(at)[:19]}Z' for at in (self.start, self.end))
        return f'the history has a gap from {start} to {end}: {self.reason}'


def is_recorded(event: Event) -> bool:
    """Whether the history keeps a change. It skips Events, the servers' own keys, and renewals of a Lease."""
    if event.key.startswith(LEASE_PREFIX) and event.prev is not None and not event.deleted:
        return _HOLDER.findall(event.value) != _HOLDER.findall(event.prev)
    return not event.key.startswith(UNRECORDED)


def micros(moment: datetime) -> int:
    return round(moment.timestamp() * SECOND)


def moment_of(at: int) -> datetime:
    return _EPOCH + timedelta(microseconds=at)


def time_text(at: int) -> str:
    return format_micro(moment_of(at))
