"""The recorded times of a real cluster, so that ours can be compared without it."""

import json
from dataclasses import dataclass, field
from pathlib import Path
from typing import Self

from tests.twin.recordings import ControlPlaneRecording

RECORDED = Path(__file__).with_name('answers.json')

Seconds = dict[str, list[float]]
"""The result of each attempt, by the name of its race."""


@dataclass
class Answers(ControlPlaneRecording):
    CONTENTS = 'times'

    seconds: Seconds = field(default_factory=dict)

    @classmethod
    def decode(cls, data: bytes) -> Self:
        stored = json.loads(data)
        return cls(stored['version'], stored['seconds'])

    def encode(self) -> bytes:
        """JSON with one line for each race."""
        races = ',\n'.join(f'  {json.dumps(name)}: {seconds}' for name, seconds in self.seconds.items())
        return f'{{"version": {json.dumps(self.version)}, "seconds": {{\n{races}\n}}}}\n'.encode()
