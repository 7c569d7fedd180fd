"""The sample of one part and its results so far. A run continues from the record of the run before."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

from pydantic import BaseModel


class Mutant(BaseModel):
    number: int
    path: str
    diff: str
    verdict: Literal['unreached', 'survived', 'caught', 'imported'] = 'unreached'
    """The result of testing the mutant.

    An `imported` mutant runs before the tests are forked. It cannot be switched on in time, and is not counted.
    """
    passed: list[str] = []
    """The tests that passed with this mutant."""
    caught_by: str = ''


class Outcome(BaseModel):
    """One run of one test."""

    test: str
    status: Literal['passed', 'failed', 'skipped', 'hung']
    seconds: float = 0
    reached: list[int] = []
    """The numbers of the mutants whose statements ran."""


class Baseline(BaseModel):
    """The outcomes of one test file without any mutant."""

    digest: str
    outcomes: list[Outcome]


class Record(BaseModel):
    mutants: list[Mutant] = []
    originals: dict[str, str] = {}
    switchable: dict[str, str] = {}
    """For each mutated file, a source that has all its mutants behind switches."""
    baselines: dict[str, Baseline] = {}

    @classmethod
    def load(cls, folder: Path) -> Record:
        return cls.model_validate_json((folder / 'record.json').read_text())

    def save(self, folder: Path) -> None:
        draft = folder / 'record.new'
        draft.write_text(self.model_dump_json(indent=1))
        draft.replace(folder / 'record.json')

    def outcomes(self) -> list[Outcome]:
        return [outcome for baseline in self.baselines.values() for outcome in baseline.outcomes]

    def untried(self, mutant: Mutant) -> list[Outcome]:
        """The sound tests that reach a mutant and have not run with it: those named after its module, then by time."""
        passed = set(mutant.passed)
        module = Path(mutant.path).stem
        sound = [outcome for outcome in self.outcomes() if outcome.status == 'passed']
        found = [outcome for outcome in sound if mutant.number in outcome.reached and outcome.test not in passed]
        return sorted(found, key=lambda outcome: (module not in outcome.test.partition('::')[0], outcome.seconds))
