"""Compares the two outcomes of a case, and looks up each difference among those that the manual lists."""

import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass

from kcore.meta.objects import Obj
from tests.twin.chains.outcomes import Outcome
from tests.twin.compare import Difference, differences


@dataclass(frozen=True, slots=True)
class Consequence:
    """A difference that follows from a listed one, as regular expressions for the report's two lines."""

    there: str = ''
    here: str = ''

    def explains(self, difference: Difference) -> bool:
        return bool(re.search(self.there, difference.there) and re.search(self.here, difference.here))


ONLY_WE_ALLOW = Consequence(here='^allowed: true')
ONLY_WE_REFUSE = Consequence(here='^allowed: false')


@dataclass(frozen=True, slots=True)
class Listed:
    """A deliberate difference."""

    row: str
    """The first words of its row in docs/reference/divergences.md."""
    there: str = ''
    here: str = ''
    given: str = ''
    """Regular expressions for the report's lines, such as `response.code: 403`, and for the text of the case."""
    consequences: Sequence[Consequence] = ()
    """The other differences that it explains, in a case that has this one."""
    equalised: Callable[[Obj], Obj] | None = None
    """In place of the expressions: a function that removes this difference from what either side has seen."""

    def explains(self, difference: Difference, given: str) -> bool:
        texts = difference.there, difference.here, given
        return not self.equalised and all(map(re.search, (self.there, self.here, self.given), texts, strict=False))


@dataclass(frozen=True, slots=True)
class Verdict:
    """The comparison of one case."""

    there: Outcome
    here: Outcome
    unlisted: list[Difference]
    rows: set[str]
    """The rows that explain the other differences."""
    has_consequences: bool = False
    """Whether a listed difference may have left the two servers in different states."""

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
    others = []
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
    consequences: list[Consequence] = []
    for difference in found:
        entry = next((entry for entry in listed if entry.explains(difference, there.given)), None)
        if entry is None:
            others.append(difference)
        else:
            rows.add(entry.row)
            consequences += entry.consequences
    unlisted = [one for one in others if not any(consequence.explains(one) for consequence in consequences)]
    return Verdict(there, here, unlisted, rows, has_consequences=bool(consequences))
