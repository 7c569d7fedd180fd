"""The changes of one write, in a form that suits a million of them.

As a list they would be a million objects. The garbage collector would walk them, and their end would free them, each
in one piece of about 100 ms for which no other work runs.
"""

import struct
from array import array
from collections.abc import Iterable, Sequence
from typing import overload

from kstore.mvcc.store import Change

_HEAD = struct.Struct('=qIII')
"""The revision and the position of a change, and the lengths of its key and its record, which follow."""


class PackedChanges(Sequence[Change]):
    """A list of changes that keeps the first `plain` as objects, and packs all further ones into one buffer."""

    def __init__(self, plain: int) -> None:
        self._plain_max = plain
        self._plain: list[Change] = []
        self._buffer = bytearray()
        self._starts = array('Q')

    def append(self, change: Change) -> None:
        if len(self._plain) < self._plain_max:
            self._plain.append(change)
            return
        self._starts.append(len(self._buffer))
        head = _HEAD.pack(change.revision, change.sub, len(change.key), len(change.record))
        self._buffer += head + change.key + change.record

    def extend(self, changes: Iterable[Change]) -> None:
        for change in changes:
            self.append(change)

    def __len__(self) -> int:
        return len(self._plain) + len(self._starts)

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
        start = self._starts[position - len(self._plain)]
        revision, sub, key_size, record_size = _HEAD.unpack_from(self._buffer, start)
        start += _HEAD.size
        both = bytes(self._buffer[start : start + key_size + record_size])
        return Change(revision, both[:key_size], both[key_size:], sub)


Changes = list[Change] | PackedChanges
"""Where a write puts its changes."""
