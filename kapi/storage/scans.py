"""Passes over many entries of the watch cache, which pause for other requests after a number of entries or bytes.

The cache can change in a pause, so each pass takes a list that nothing else modifies.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TypeVar

from kapi.storage.entries import Entry
from kcore.pacing import paced
from kcore.steps import Steps

T = TypeVar('T')
ENTRY_ROWS = 8
"""The cost of visiting an entry, in the unit of `kcore.steps`."""
ROW_BYTES = 128
"""The bytes of an entry that add one to its cost. Decoding is cheaper than that, and a conversion is dearer."""


async def mapped(function: Callable[[Entry], T], entries: Sequence[Entry]) -> list[T]:
    """The result of the function for each entry. The function is called in the order of the entries."""

    def steps() -> Steps[list[T]]:
        results = []
        for entry in entries:
            results.append(function(entry))
            yield ENTRY_ROWS + entry.size // ROW_BYTES
        return results

    return await paced(steps())


async def selected(matches: Callable[[Entry], bool], entries: Sequence[Entry], limit: int = 0) -> list[Entry]:
    """The first `limit` entries that match, or all of them if the limit is 0."""

    def steps() -> Steps[list[Entry]]:
        found = []
        for entry in entries:
            if matches(entry):
                found.append(entry)
                if len(found) == limit:
                    break
            yield ENTRY_ROWS + entry.size // ROW_BYTES
        return found

    return await paced(steps())
