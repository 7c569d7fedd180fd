"""Finds the step at which our run of a case leaves the real ones. Later steps start from different states."""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path

import yaml

from tests.twin.generated.player import Run
from tests.twin.generated.steps import Case

KNOWN: list[dict[str, str]] = yaml.safe_load(Path(__file__).with_name('known.yaml').read_text())
_VALUABLE = {
    'a claim': re.compile(r'PersistentVolumeClaim (?!.*(deleting|Lost))'),
    'a healthy pod': re.compile(r'Pod .* ready=true(?!.*deleting)'),
}


@dataclass(frozen=True, slots=True)
class Difference:
    case: Case
    step: int
    there: list[str]
    here: list[str]

    @property
    def text(self) -> str:
        """The steps so far, and the lines of both sides."""
        there = Counter(self.there)
        here = Counter(self.here)
        parts = {'both': there & here, 'real': there - here, 'ours': here - there}
        lines = [f'step: {step}' for step in self.case.steps[: self.step + 1]]
        lines += [f'{side}: {line}' for side, part in parts.items() for line in part.elements()]
        return '\n'.join(lines)

    @property
    def row(self) -> str:
        """Words of the row in the manual that admits this difference; empty if none does."""
        return next((known['row'] for known in KNOWN if re.search(known['text'], self.text, re.MULTILINE)), '')

    @property
    def losses(self) -> list[str]:
        """What the real side still has, and ours does not."""
        return [what for what, kept in _VALUABLE.items() if _count(kept, self.here) < _count(kept, self.there)]


def _count(pattern: re.Pattern[str], lines: list[str]) -> int:
    return sum(bool(pattern.match(line)) for line in lines)


def judge(case: Case, real: Sequence[Run], ours: Run) -> Difference | None:
    """Compare our run with the real one that it follows longest. None if it equals one of them."""
    if ours in real:
        return None
    firsts = (
        next(Difference(case, at, there, ours[at]) for at, there in enumerate(run) if there != ours[at]) for run in real
    )
    return max(firsts, key=lambda difference: (difference.step, bool(difference.row)))
