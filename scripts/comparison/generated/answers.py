"""The recorded runs of the real control plane, so that ours can be compared without it."""

from __future__ import annotations

import json
import lzma
from dataclasses import asdict, dataclass, field
from pathlib import Path

from scripts.comparison.generated.player import Run
from scripts.comparison.generated.steps import Case
from scripts.lab.upstream import SetupError

RECORDED = Path(__file__).with_name('answers.json.xz')
RECORDED_SEEDS = (8, 28, 43, 47, 49, 129, 189, 193, 204, 290, 1390, *range(1000, 1200))
"""The first ones have each shown a fault or a listed difference."""


@dataclass
class Answers:
    version: str
    """The version of the real programs, such as `1.34.3`."""
    by_fingerprint: dict[str, list[Run]] = field(default_factory=dict)

    @classmethod
    def load(cls, file: Path = RECORDED) -> Answers:
        try:
            return cls(**json.loads(lzma.decompress(file.read_bytes())))
        except (OSError, ValueError, TypeError, lzma.LZMAError) as error:
            raise SetupError(f'{file} has no recorded answers: {error}') from error

    def save(self, file: Path) -> None:
        draft = file.with_name(f'{file.name}.new')
        draft.write_bytes(lzma.compress(json.dumps(asdict(self), indent=1).encode()))
        draft.replace(file)

    @property
    def release(self) -> str:
        return self.version.rpartition('.')[0]

    def runs(self, case: Case) -> list[Run]:
        """The real runs of a case. There are none if its steps have changed since."""
        return self.by_fingerprint.get(case.fingerprint, [])

    def add(self, case: Case, run: Run) -> None:
        self.by_fingerprint.setdefault(case.fingerprint, []).append(run)
