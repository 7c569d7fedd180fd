"""Space alarms: a warning first, then puts are refused until there is space again. Alarms clear themselves.

Two things can be full. The quota bounds the live pages of the tables, so compaction frees it without defragmentation.
The disk may refuse a flush; applied changes then stay in memory and in the log, and the flush is retried.

In both cases puts and lease grants are refused with NoSpace. Reads, deletes, compaction and existing leases continue,
because they are needed to free space. So do puts with the flag RESERVE, while the reserve beyond the quota lasts.
Each member checks its own tables, and the leader's result decides.
"""

from collections.abc import Callable, Sequence
from typing import Any

import structlog

from kstore.command import Action, Command
from kstore.errors import NoSpace, StoreError
from kstore.model import Do, PutFlag

log = structlog.get_logger('kstore.space')

WARN_SHARE = 0.8
"""Share of the quota from which `SPACE_LOW` is raised."""
CLEAR_SHARE = 0.95
"""Share of the quota below which `NOSPACE` ends: a little less than where it began, so that it does not flutter."""
RESERVE_BYTES = 64 << 20
"""How much puts with the flag RESERVE may add to the state once it has reached its quota."""
RETRY_S = 1.0
"""Pause before a flush that found the disk full is tried again."""


class Space:
    """The space alarms of one member."""

    def __init__(self, quota_bytes: int, used_bytes: int = 0) -> None:
        """A `quota_bytes` of 0 means no quota. `used_bytes` is what the tables use at the start."""
        self.quota_bytes = quota_bytes
        self.used_bytes = 0
        self.over_quota = False
        self._reserve_end = 0
        self.low = False
        self.disk_full = False
        self.on_disk_full: Callable[[], None] = lambda: None
        """Called once each time that the disk becomes full."""
        if 0 < quota_bytes <= used_bytes:
            log.error('the state is larger than its quota: raise the quota, or delete keys and compact')
            self.flushed(used_bytes)

    @property
    def full(self) -> bool:
        return self.over_quota or self.disk_full

    @property
    def alarms(self) -> list[str]:
        named = (('DISK_FULL', self.disk_full), ('NOSPACE', self.over_quota), ('SPACE_LOW', self.low))
        return [name for name, raised in named if raised]

    def flushed(self, used_bytes: int) -> None:
        """Update the alarms after a successful flush, which left the tables at `used_bytes`."""
        self.used_bytes = used_bytes
        if self.disk_full:
            self.disk_full = False
            log.info('disk has room again')
        if not self.quota_bytes:
            return
        share = used_bytes / self.quota_bytes
        over = share >= (CLEAR_SHARE if self.over_quota else 1.0)
        if over != self.over_quota:
            self.over_quota = over
            if over:
                self._reserve_end = used_bytes + RESERVE_BYTES
                log.error('quota was reached, puts are refused', used_bytes=used_bytes, quota_bytes=self.quota_bytes)
            else:
                log.info('quota has room again', used_bytes=used_bytes, quota_bytes=self.quota_bytes)
        low = share >= WARN_SHARE
        if low and not self.low:
            log.warning('quota is nearly used up', used_bytes=used_bytes, quota_bytes=self.quota_bytes)
        self.low = low

    def refused(self, error: OSError) -> None:
        """Raise the alarm that the disk was full during a flush."""
        if not self.disk_full:
            log.error('disk is full, puts are refused', err=str(error))
            self.disk_full = True
            self.on_disk_full()

    def admit(self, command: bytes) -> None:
        """Raise NoSpace for a command that needs room while there is none."""
        if not self.full or not grows(command, has_reserve=not self.disk_full and self.used_bytes < self._reserve_end):
            return
        if self.disk_full:
            raise NoSpace('the disk is full: no puts until there is room; deletes and compaction work')
        used = self.used_bytes >> 20
        quota = self.quota_bytes >> 20
        remedy = 'raise the quota, or delete keys and compact'
        raise NoSpace(f'the state uses {used} MiB of its quota of {quota} MiB: {remedy}; puts are refused meanwhile')


def grows(data: bytes, *, has_reserve: bool = False) -> bool:
    """Whether a command needs space. A retry never counts: it may have been applied, so a refusal could be false."""
    try:
        command = Command.decode(data)
        if command.retry:
            return False
        if command.action == Action.TXN:
            return _puts(command.arguments[1:3], has_reserve)
    except StoreError, TypeError, LookupError, RecursionError:
        return False  # the state machine reports malformed commands
    return command.action in (Action.PUT, Action.GRANT)


def _puts(branches: Sequence[Any], has_reserve: bool) -> bool:
    def needs_room(op: Sequence[Any]) -> bool:
        if op[0] == Do.PUT:
            return not (has_reserve and len(op) > 4 and op[4] == PutFlag.RESERVE)
        return op[0] == Do.TXN and _puts(op[2:4], has_reserve)

    return any(needs_room(op) for branch in branches for op in branch)
