"""The changes of one write, in a form that suits a million of them.

As a list they would be a million objects. The garbage collector would walk them, and their end would free them, each
in one piece of about 100 ms for which no other work runs.
"""

from array import array
from collections.abc import Iterator, Sequence
from itertools import accumulate, chain
from operator import attrgetter
from typing import overload

from kstore.mvcc.runs import Runs
from kstore.mvcc.store import Change

_PARTS = attrgetter('key', 'record')


class PackedChanges(Sequence[Change]):
    """A list of changes that keeps the first `plain` as objects, and packs all further ones into a few buffers."""

    def __init__(self, plain: int) -> None:
        self._plain_max = plain
        self._plain: list[Change] = []
        self._revisions = array('q')
        self._subs = array('I')
        self._buffer = bytearray()
        """The key and the record of each packed change."""
        self._bounds = array('Q', [0])
        """Where each of those begins in the buffer, and where the last one ends."""
        self._run_starts: list[int] = []
        self._last = 0, b''
        """The revision and the key of the newest change."""

    @property
    def runs(self) -> Runs:
        return Runs(self, [*self._run_starts, len(self)])

    def append(self, change: Change) -> None:
        self.extend([change])

    def extend(self, changes: Sequence[Change]) -> None:
        revision, key = self._last
        for at, change in enumerate(changes, len(self)):
            if change.key <= key or change.revision != revision:
                self._run_starts.append(at)
                revision = change.revision
            key = change.key
        self._last = revision, key
        room = self._plain_max - len(self._plain)
        self._plain += changes[:room]
        if rest := changes[room:]:
            self._revisions.extend([change.revision for change in rest])
            self._subs.extend([change.sub for change in rest])
            parts = list(chain.from_iterable(map(_PARTS, rest)))
            self._bounds.extend(accumulate(map(len, parts), initial=self._bounds.pop()))
            self._buffer += b''.join(parts)

    def __len__(self) -> int:
        return len(self._plain) + len(self._subs)

    def __iter__(self) -> Iterator[Change]:
        return chain(self._plain, map(self._unpacked, range(len(self._subs))))

    @overload
    def __getitem__(self, index: int) -> Change: ...

    @overload
    def __getitem__(self, index: slice) -> list[Change]: ...

    def __getitem__(self, index: int | slice) -> Change | list[Change]:
        position = range(len(self))[index]  # this resolves negative indexes, and raises IndexError
        if isinstance(position, range):
            return [self[one] for one in position]
        if position < len(self._plain):
            return self._plain[position]
        return self._unpacked(position - len(self._plain))

    def _unpacked(self, at: int) -> Change:
        start, middle, end = self._bounds[2 * at : 2 * at + 3]
        both = bytes(self._buffer[start:end])
        return Change(self._revisions[at], both[: middle - start], both[middle - start :], self._subs[at])


Changes = list[Change] | PackedChanges
"""Where a write puts its changes."""
