"""What scenarios left on the real control plane, so that the tests can compare ours without it."""

import json
import lzma
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from tests.twin.recordings import ControlPlaneRecording
from tests.twin.scenarios.record import Record

RECORDED = Path(__file__).with_name('answers.json.xz')


@dataclass
class Answers(ControlPlaneRecording):
    CONTENTS = 'objects'

    looks: dict[str, list[Record]] = field(default_factory=dict)
    """By scenario: the record of each look, and that of the end."""

    @classmethod
    def decode(cls, data: bytes) -> Self:
        return cls(**json.loads(lzma.decompress(data)))

    def encode(self) -> bytes:
        return lzma.compress(json.dumps(asdict(self), indent=1, sort_keys=True).encode())
