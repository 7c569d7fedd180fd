"""Passes over many entries of the watch cache, which pause for other requests after a number of entries or bytes.

The cache can change in a pause, so each pass takes a list that nothing else modifies.
"""

from collections.abc import Callable, Sequence

from kapi.storage.base import Versioned
from kapi.storage.entries import CacheEntry
from kcore.pacing import run_in_slices
from kcore.steps import ROW_BYTES as COPIED_ROW_BYTES
from kcore.steps import Steps

ENTRY_ROWS = 8
"""The cost of visiting an entry, in the unit of `kcore.steps`."""
ROW_BYTES = 128
"""The bytes of an entry that add one to its cost."""


def cost_of(entry: CacheEntry) -> int:
    """The cost of decoding an entry and doing some light work with it."""
    return ENTRY_ROWS + entry.size // ROW_BYTES


async def map_entries[T](
    function: Callable[[CacheEntry], T], entries: Sequence[CacheEntry], *, weight: int = 1
) -> list[T]:
    """The result of the function for each entry. The function is called in the order of the entries.

    weight: what one call costs, as a multiple of `cost_of` its entry.
    """

    def steps() -> Steps[list[T]]:
        results = []
        for entry in entries:
            results.append(function(entry))
            yield weight * cost_of(entry)
        return results

    return await run_in_slices(steps())


async def map_page_items(function: Callable[[Versioned], Versioned], items: Sequence[Versioned]) -> list[Versioned]:
    """The result of a cheap function, such as decryption, for each item of a page from the store."""

    def steps() -> Steps[list[Versioned]]:
        results = []
        for item in items:
            results.append(function(item))
            yield ENTRY_ROWS + len(item.value) // COPIED_ROW_BYTES
        return results

    return await run_in_slices(steps())


async def first_matches(
    matches: Callable[[CacheEntry], bool], entries: Sequence[CacheEntry], limit: int = 0
) -> list[CacheEntry]:
    """The first `limit` entries that match, or all of them if the limit is 0."""

    def steps() -> Steps[list[CacheEntry]]:
        found = []
        for entry in entries:
            if matches(entry):
                found.append(entry)
                if len(found) == limit:
                    break
            yield cost_of(entry)
        return found

    return await run_in_slices(steps())
