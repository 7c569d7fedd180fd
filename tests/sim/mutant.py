"""The description of one planted bug."""

from typing import NamedTuple


class Mutant(NamedTuple):
    """A bug in one place: `old` occurs there once and becomes `new`."""

    what: str
    world: str
    """A world of `tests.sim`; or `unit FILE` for a bug that random faults find too seldom."""
    seed: int
    """The seed that found it last. The search starts there."""
    path: str
    old: str
    new: str
