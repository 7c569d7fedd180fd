"""Compares the two outcomes of a case, and looks up each difference among those that the manual lists."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass

from scripts.comparison.chains.outcomes import Outcome
from scripts.comparison.compare import Difference, differences


@dataclass(frozen=True, slots=True)
class Listed:
    """A deliberate difference."""

    row: str
    """The first words of its row in docs/reference/divergences.md."""
    there: str = ''
    here: str = ''
    given: str = ''
    """Regular expressions for the report's lines, such as `response.code: 403`, and for the text of the case."""
    has_consequences: bool = False
    """Whether it also explains all other differences of the case, as another decision does."""

    def explains(self, difference: Difference, given: str) -> bool:
        return all(map(re.search, (self.there, self.here, self.given), (difference.there, difference.here, given)))


@dataclass(frozen=True, slots=True)
class Verdict:
    """The comparison of one case."""

    there: Outcome
    here: Outcome
    unlisted: list[Difference]
    rows: set[str]
    """The rows that explain the other differences."""

    @property
    def agrees(self) -> bool:
        return not self.unlisted and not self.rows

    @property
    def only_we_allow(self) -> bool:
        return self.here.allowed and not self.there.allowed


def judge(there: Outcome, here: Outcome, listed: Sequence[Listed]) -> Verdict:
    unlisted = []
    rows = set()
    for difference in differences({'allowed': there.allowed, **there.seen}, {'allowed': here.allowed, **here.seen}):
        entry = next((entry for entry in listed if entry.explains(difference, there.given)), None)
        if entry is None:
            unlisted.append(difference)
        elif entry.has_consequences:
            return Verdict(there, here, [], {entry.row})
        else:
            rows.add(entry.row)
    return Verdict(there, here, unlisted, rows)
