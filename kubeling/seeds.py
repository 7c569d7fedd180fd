"""What the pytest plugin tells test clusters without importing them: their seeds, their start, and their loop."""

import random
from datetime import UTC, datetime


class Seeds:
    """Hands out seeds. The clusters of one test get consecutive numbers."""

    def __init__(self) -> None:
        self.start: datetime | None = None
        """The start time of clusters with `patch_time`; None until it is given or first needed."""
        self.on_foreign_loop = False
        """Whether an async test or fixture is running on the event loop of another plugin."""
        self.choose(None)
        self.rewind()

    def choose(self, first: int | None) -> None:
        self.first = random.SystemRandom().randrange(1_000_000) if first is None else first

    def rewind(self) -> None:
        self.drawn = 0

    def draw(self) -> int:
        self.drawn += 1
        return self.first + self.drawn - 1

    def present(self) -> datetime:
        """Return the start time for clusters with `patch_time`, by default the time of the first call.

        It stays the same, so that one value replays every test.
        """
        self.start = self.start or datetime.now(UTC).replace(microsecond=0)
        return self.start


SEEDS = Seeds()
