"""The cases of `watch`: the twelve of the full run, and those that a user chooses."""

import math
from typing import NamedTuple

VALUE_BYTES = 256
SHORT_WATCHERS = (1, 10, 100, 1000)
SHORT_WRITERS = 16
SHORT_SECONDS = 3.0
WATCHERS_MAX = 100_000
WRITERS_MAX = 1000
VALUE_BYTES_MIN = 8
"""The smallest size of a value, which must hold the time of its put."""
VALUE_BYTES_MAX = 2**20
IN_FLIGHT_MIB_MAX = 512
"""The most that the events of one put of each writer may take together."""


class Case(NamedTuple):
    watchers: int
    connections: int
    offered: int
    """The puts per second at which latency is measured."""
    writers: int = 1
    search: bool = False
    on_follower: bool = False
    value_bytes: int = VALUE_BYTES

    @property
    def name(self) -> str:
        own = ', own connections' if self.connections == self.watchers > 10 else ''
        writers = f', {self.writers} writers' if self.writers > 1 else ''
        size = f', {self.value_bytes} bytes' if self.value_bytes != VALUE_BYTES else ''
        return f'{self.watchers} watchers{own}{writers}{size}{", on a follower" if self.on_follower else ""}'


CASES = (
    Case(1, 1, 250),
    Case(100, 10, 180),
    Case(100, 100, 100),
    Case(1000, 20, 60),
    Case(1000, 1000, 20),
    Case(1, 1, 1200, 16),
    Case(10, 10, 850, 16),
    Case(100, 10, 650, 16, search=True),
    Case(100, 100, 360, 16, search=True),
    Case(1000, 20, 300, 16, search=True),
    Case(1000, 1000, 50, 16, search=True),
    Case(1000, 20, 240, 16, on_follower=True),
)
SMOKE = (Case(1, 1, 100), Case(10, 5, 100, 16, search=True))


def chosen(watchers: int, writers: int, value_bytes: int) -> Case:
    """The case for a user's numbers. It is that of CASES if there is one, without the search.

    Any other offers a rate that was fitted to those of CASES, and is lower for large values.
    """
    connections = min(watchers, max(10, watchers // 50), 200)
    for case in CASES:
        if case._replace(offered=0, search=False) == Case(watchers, connections, 0, writers, value_bytes=value_bytes):
            return case._replace(search=False)
    puts_per_s = math.sqrt(min(writers, 16)) / (1 / 250 + watchers / 80_000) / max(1, value_bytes / 2048)
    return Case(watchers, connections, math.ceil(puts_per_s), writers, value_bytes=value_bytes)


def beyond_limits(watchers: int, writers: int, value_bytes: int) -> str:
    """Which limit a user's numbers pass, if any."""
    if not 1 <= watchers <= WATCHERS_MAX:
        return f'--watchers takes 1 to {WATCHERS_MAX}'
    if not 1 <= writers <= WRITERS_MAX:
        return f'--writers takes 1 to {WRITERS_MAX}'
    if watchers * writers * value_bytes > IN_FLIGHT_MIB_MAX * 2**20:
        product = f'{watchers} watchers × {writers} writers × {value_bytes} bytes'
        return f'{product} is over {IN_FLIGHT_MIB_MAX} MiB in flight; lower one'
    return ''
