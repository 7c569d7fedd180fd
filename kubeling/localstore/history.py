"""What clients asked and were told, in one order of time.

Moments are whole numbers: the nanoseconds of the machine's monotonic clock, or in a simulation those of one counter.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from kstore import errors

NEVER = 1 << 60
"""The end of an operation with an unknown outcome: it may take effect at any later moment, or not at all."""
CERTAIN = (
    errors.BadRequest, errors.Compacted, errors.Denied, errors.FutureRevision, errors.KeyNotFound,
    errors.LeaseNotFound, errors.NoSpace, errors.Refused, errors.TooLarge,
)  # fmt: skip
"""Errors after which nothing has been done; any other leaves the outcome open."""
READS = ('get', 'range', 'revision', 'holder')
TEXT_MAX = 400
"""The most characters of one value in a message."""


class _Untold:
    """Stands for a part of a result that the response has left out. It equals anything."""

    __hash__ = object.__hash__

    def __eq__(self, other: object) -> bool:
        return True

    def __repr__(self) -> str:
        return '…'


UNTOLD: Any = _Untold()


def brief(value: object) -> str:
    text = repr(value)
    return text if len(text) <= TEXT_MAX else f'{text[:TEXT_MAX]}…'


@dataclass(eq=False, slots=True)
class Operation:
    """One call of one client.

    `kind` is a method of `kubeling.localstore.model.Model`, or else `end` with the arguments (lease, revision): the end
    of a lease, which a simulation can see.
    """

    client: str
    kind: str
    arguments: tuple[Any, ...]
    call: int
    end: int = NEVER
    result: Any = None
    """The method's result, or one of the errors in CERTAIN; None while the outcome is unknown."""
    options: Mapping[str, Any] = field(default_factory=dict)

    @property
    def request(self) -> str:
        options = (f'{name}={brief(value)}' for name, value in self.options.items() if value)
        return f'{self.kind}({", ".join([*map(brief, self.arguments), *options])})'

    def __str__(self) -> str:
        return f'{self.client}: {self.request} -> {"unknown" if self.end == NEVER else brief(self.result)}'
