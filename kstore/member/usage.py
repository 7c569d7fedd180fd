"""What fills the store: this member's live keys and their bytes, by prefix.

Keys are counted on request, one slice at a time, so that other requests go on.
"""

from collections.abc import Callable
from typing import NamedTuple

import structlog

from kcore.env import Clock
from kcore.pacing import run_in_slices
from kcore.tasks import start_detached
from kstore.errors import Overloaded, StoreError
from kstore.model import prefix_end
from kstore.mvcc import select
from kstore.mvcc.store import Store

log = structlog.get_logger('kstore.usage')

DEPTH_MAX = 16
PREFIXES_MAX = 1_000
"""Prefixes named in one answer, the biggest; the rest is summed up."""
COUNTS_MAX = 4
"""Counts under way at a time; one more is refused."""
METRICS_AGE_S = 60.0
"""A scrape that finds the figures older than this starts a recount for the next scrape."""
METRICS_DEPTH = 2
METRICS_PREFIXES_MAX = 20
"""The most prefixes in `/metrics`, where each stays a time series for ever."""
REST = b''
"""The prefix under which all unlisted prefixes are summed."""


class Use(NamedTuple):
    """The number and size of the live keys below one prefix."""

    prefix: bytes
    keys: int
    bytes: int


def prefix_of(key: bytes, depth: int) -> bytes:
    """The prefix under which a key is counted: `/a/b/` for `/a/b/c/d` at depth 2.

    A key with fewer parts counts under its own last separator.

    A key without a separator stands for itself.
    """
    at = 0 if key.startswith(b'/') else -1
    for _ in range(depth):
        found = key.find(b'/', at + 1)
        if found < 0:
            break
        at = found
    return key[: at + 1] if at >= 0 else key


class _Tally:
    """Sums key-values that come by ascending key. It keeps only the prefixes that may be among the biggest."""

    def __init__(self, depth: int) -> None:
        self._depth = depth
        self._uses: dict[bytes, Use] = {}
        self._others = Use(REST, 0, 0)

    def add(self, kv: bytes) -> bool:
        key = select.key_of(kv)
        prefix = prefix_of(key, self._depth)
        _, keys, size = self._uses.get(prefix) or (prefix, 0, 0)
        self._uses[prefix] = Use(prefix, keys + 1, size + len(kv))
        if len(self._uses) > 2 * PREFIXES_MAX + DEPTH_MAX:
            for use in self._ranking()[PREFIXES_MAX:]:
                if not (use.prefix == prefix or (use.prefix.endswith(b'/') and key.startswith(use.prefix))):
                    del self._uses[use.prefix]  # no later key counts under it
                    self._others = Use(REST, self._others.keys + use.keys, self._others.bytes + use.bytes)
        return True

    def biggest(self) -> list[Use]:
        others = [self._others] if self._others.keys else []
        return _cut(self._ranking() + others, PREFIXES_MAX)

    def _ranking(self) -> list[Use]:
        return sorted(self._uses.values(), key=lambda use: (-use.bytes, use.prefix))


async def count(store: Store, prefix: bytes, depth: int) -> list[Use]:
    """Usage below `prefix`, the biggest first. Raises Stopped."""
    tally = _Tally(depth)
    with store.walking(prefix or b'\0', prefix_end(prefix), store.revision) as walk:
        await run_in_slices(walk.each(tally.add))
    return tally.biggest()


def _cut(found: list[Use], most: int) -> list[Use]:
    named = found[:most]
    rest = found[most:]
    if rest:
        named.append(Use(REST, sum(u.keys for u in rest), sum(u.bytes for u in rest)))
    return named


class Usage:
    """Serves usage requests, and keeps recent figures for `/metrics`."""

    def __init__(self, store: Store, clock: Clock) -> None:
        self._store = store
        self._clock = clock
        self._running = 0
        self._counted_at = float('-inf')
        self._metrics: list[Use] = []

    def serve(self, prefix: bytes, depth: int, respond: Callable[[list[Use] | StoreError], None]) -> None:
        """Count the usage below `prefix` in the background, and respond with it. Raises Overloaded."""
        if self._running >= COUNTS_MAX:
            raise Overloaded(f'more than {COUNTS_MAX} counts are under way')
        self._running += 1
        start_detached('usage', self._answer(prefix, depth, respond))

    async def _answer(self, prefix: bytes, depth: int, respond: Callable[[list[Use] | StoreError], None]) -> None:
        try:
            respond(await count(self._store, prefix, depth))
        except StoreError as e:
            respond(e)
        finally:
            self._running -= 1

    def recent(self) -> list[Use]:
        """The last figures; has them counted again, in the background, when they are old."""
        now = self._clock.monotonic()
        if now - self._counted_at >= METRICS_AGE_S and self._running < COUNTS_MAX:
            self._counted_at = now
            self.serve(b'', METRICS_DEPTH, self._counted)
        return self._metrics

    def _counted(self, found: list[Use] | StoreError) -> None:
        if isinstance(found, StoreError):
            log.info('usage was not counted', err=str(found))
        else:
            self._metrics = _cut(found, METRICS_PREFIXES_MAX)
