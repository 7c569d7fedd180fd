"""Compares the two outcomes of a case, and looks up each difference among those that the manual lists."""

from __future__ import annotations

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kcore.meta.objects import Obj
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
    equalised: Callable[[Obj], Obj] | None = None
    """In place of the expressions: a function that removes this difference from what either side has seen."""

    def explains(self, difference: Difference, given: str) -> bool:
        texts = difference.there, difference.here, given
        return not self.equalised and all(map(re.search, (self.there, self.here, self.given), texts))


@dataclass(frozen=True, slots=True)
class Verdict:
    """The comparison of one case."""

    there: Outcome
    here: Outcome
    unlisted: list[Difference]
    rows: set[str]
    """The rows that explain the other differences."""
    has_consequences: bool = False
    """Whether a listed difference has left the two servers in different states."""

    @property
    def agrees(self) -> bool:
        return not self.unlisted and not self.rows

    @property
    def only_we_allow(self) -> bool:
        return self.here.allowed and not self.there.allowed


def judge_each(there: Sequence[Outcome], here: Sequence[Outcome], listed: Sequence[Listed]) -> list[Verdict]:
    """The verdicts of one seed's cases, which do not depend on each other."""
    return [judge(*pair, listed) for pair in zip(there, here, strict=True)]


def judge(there: Outcome, here: Outcome, listed: Sequence[Listed]) -> Verdict:
    unlisted = []
    rows = set()
    sides = [{'allowed': side.allowed, **side.seen} for side in (there, here)]
    found = [*differences(sides[0], sides[1])]
    for candidate in listed:
        if candidate.equalised and found:
            sides = [*map(candidate.equalised, sides)]
            fewer = [*differences(sides[0], sides[1])]
            if fewer != found:
                rows.add(candidate.row)
            found = fewer
    for difference in found:
        entry = next((entry for entry in listed if entry.explains(difference, there.given)), None)
        if entry is None:
            unlisted.append(difference)
        elif entry.has_consequences:
            return Verdict(there, here, [], {entry.row}, has_consequences=True)
        else:
            rows.add(entry.row)
    return Verdict(there, here, unlisted, rows)
