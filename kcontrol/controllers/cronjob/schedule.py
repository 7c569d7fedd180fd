"""When a CronJob is due: the next time, the last one that was missed, and how many were. Pure."""

from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

from kcore import cron

_SECOND = timedelta(seconds=1)


class BadSchedule(ValueError):
    """The schedule cannot be read; the text is that of the event."""


class BadZone(BadSchedule):
    """There is no such time zone."""


class Schedule:
    """A cron schedule in a time zone. All times that it returns are timezone-aware, in UTC."""

    def __init__(self, text: str, zone: str | None = None) -> None:
        """Parse the schedule. Raises BadSchedule."""
        try:
            self.zone = UTC if zone is None else cron.load_zone(zone)
        except ValueError as e:
            raise BadZone(f'invalid timeZone: "{zone}": {e}') from None
        try:
            self._times = cron.parse(text, self.zone)
        except ValueError as e:
            raise BadSchedule(f'unparseable schedule: "{text}" : {e}') from None

    def after(self, start: datetime) -> Iterator[datetime]:
        """Yield the scheduled times strictly after `start`, in order. It ends when there is none for years."""
        at = self.next(start)
        while at is not None:
            yield at
            at = self.next(at)

    def next(self, start: datetime) -> datetime | None:
        return self._times.next(start)

    def last(self, start: datetime, end: datetime) -> datetime | None:
        """The latest scheduled time in (start, end]."""
        first = self.next(start)
        if first is None or first > end:
            return None
        if isinstance(self._times, cron.Every):
            return first + (end - first) // self._times.delay * self._times.delay
        # The latest moment that has a time between itself and the end comes just before that time.
        before = first - _SECOND
        none = end
        while none - before > _SECOND:
            middle = before + (none - before) / 2
            following = self.next(middle)
            if following is not None and following <= end:
                before = middle
            else:
                none = middle
        return self.next(before)

    def missed(self, start: datetime, end: datetime, most: int) -> int:
        """How many scheduled times lie in (start, end], counted no further than `most`."""
        count = 0
        for at in self.after(start):
            if at > end or count >= most:
                break
            count += 1
        return count
