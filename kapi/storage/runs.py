"""The run of this API server's watch cache, and the runs that share its past. See `kcore.contracts.continuity`."""

from hashlib import blake2s

import orjson

from kapi.storage.base import Event
from kcore.env import Clock

FIELD = 'run'
"""The field of a master lease that names the run of its writer."""
OTHERS_MAX = 64
"""How many other runs are remembered. The one that has been silent for longest is forgotten, and its clients list."""
RENEWALS_NEEDED = 2
"""A server that has outlived its store can send one renewal to the returned store before it notices."""


class Runs:
    """Names a new run, and collects the runs that it sees renewing their master leases."""

    def __init__(self, clock: Clock, revision: int) -> None:
        # Not from the random generator, whose seed a simulated server gets again when it restarts.
        beginning = f'{clock.wall()} {clock.monotonic()} {revision}'
        self.own = blake2s(beginning.encode(), digest_size=6).hexdigest()
        self._renewals: dict[str, int] = {}
        """How many renewals of each other run were seen, with the most recent run last."""

    def observe(self, lease: Event) -> None:
        """Take a change of a master lease. A lease that was merely loaded proves nothing: an image has it too."""
        if lease.deleted or (run := orjson.loads(lease.value)[FIELD]) == self.own:
            return
        self._renewals[run] = self._renewals.pop(run, 0) + 1
        if len(self._renewals) > OTHERS_MAX:
            del self._renewals[next(iter(self._renewals))]

    def header(self) -> str:
        """The value of the header that names the runs in a watch response."""
        others = (run for run, count in self._renewals.items() if count >= RENEWALS_NEEDED)
        return ','.join((self.own, *others))
