"""The mutants of a run and their results so far. A run continues from the record of the run before."""

from pathlib import Path
from typing import Literal

from pydantic import BaseModel


class Mutant(BaseModel):
    number: int
    part: str
    path: str
    key: str
    """Its `Site.key`."""
    caught_by: str = ''
    passed: set[str] = set()
    """The tests that passed with this mutant."""


class Outcome(BaseModel):
    """One run of one test."""

    test: str
    status: Literal['passed', 'failed', 'skipped', 'hung']
    seconds: float = 0
    """Its time without the setup of the fixtures that it shares with other tests."""
    shared_seconds: float = 0
    """The time of that setup, which the test takes too when it runs alone."""
    reached: list[int] = []
    """The numbers of the mutants that would have changed a value in it."""


class Baseline(BaseModel):
    """The outcomes of one test file without any mutant."""

    digest: str
    outcomes: list[Outcome]


class Record(BaseModel):
    mutants: list[Mutant] = []
    baselines: dict[str, Baseline] = {}
    imported: set[int] = set()
    """The mutants that were reached while the tests were collected, before any can be switched on."""

    @classmethod
    def load(cls, file: Path) -> Record:
        return cls.model_validate_json(file.read_bytes()) if file.exists() else cls()

    def save(self, file: Path) -> None:
        file.parent.mkdir(parents=True, exist_ok=True)
        draft = file.with_suffix('.new')
        draft.write_text(self.model_dump_json())
        draft.replace(file)

    def add(self, part: str, path: str, key: str) -> None:
        self.mutants.append(Mutant(number=len(self.mutants), part=part, path=path, key=key))
        self.baselines.clear()  # they do not say which tests reach the new mutant

    def set_baseline(self, file: str, baseline: Baseline) -> None:
        """Keep the outcomes of a new or changed test file, and forget what its earlier tests have shown."""
        self.baselines[file] = baseline
        prefix = f'{file}::'
        for mutant in self.mutants:
            mutant.passed = {test for test in mutant.passed if not test.startswith(prefix)}
            if mutant.caught_by.startswith(prefix):
                mutant.caught_by = ''

    def reaching_tests(self) -> dict[int, list[Outcome]]:
        """For each mutant's number, the tests that reach it and that pass without it."""
        found: dict[int, list[Outcome]] = {mutant.number: [] for mutant in self.mutants}
        for baseline in self.baselines.values():
            for outcome in baseline.outcomes:
                if outcome.status == 'passed':
                    for number in outcome.reached:
                        found[number].append(outcome)
        return found
