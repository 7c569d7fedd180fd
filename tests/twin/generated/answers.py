"""The recorded runs of the real control plane, so that ours can be compared without it."""

import json
import lzma
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from tests.twin.generated.player import Run
from tests.twin.generated.steps import Case
from tests.twin.recordings import ControlPlaneRecording

RECORDED = Path(__file__).with_name('answers.json.xz')
RECORDED_SEEDS = (8, 28, 43, 47, 49, 129, 189, 193, 204, 290, 1390, *range(1000, 1200))
"""The first ones have each shown a fault or a listed difference."""


@dataclass
class Answers(ControlPlaneRecording):
    by_fingerprint: dict[str, list[Run]] = field(default_factory=dict)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        return cls(**json.loads(lzma.decompress(data)))

    def encode(self) -> bytes:
        return lzma.compress(json.dumps(asdict(self), indent=1).encode())

    def runs(self, case: Case) -> list[Run]:
        """The real runs of a case. There are none if its steps have changed since."""
        return self.by_fingerprint.get(case.fingerprint, [])

    def add(self, case: Case, run: Run) -> None:
        self.by_fingerprint.setdefault(case.fingerprint, []).append(run)
