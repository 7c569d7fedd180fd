"""The recorded observations of a real cluster, so that ours can be compared without it."""

import gzip
import json
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Self

from kcore.meta.objects import Obj
from tests.twin.pods.observations import Observations
from tests.twin.pods.scenario import Scenario
from tests.twin.recordings import RecordingFile

RECORDED = Path(__file__).with_name('answers.json.gz')


@dataclass
class Answers(RecordingFile):
    kubelet: str
    """The kubelet's version, such as `v1.33.4`."""
    runtime: str
    scenarios: dict[str, Obj] = field(default_factory=dict)
    """For each name, the `fingerprint` that the scenario had, and its `runs`."""

    @classmethod
    def decode(cls, data: bytes) -> Self:
        return cls(**json.loads(gzip.decompress(data)))

    def encode(self) -> bytes:
        return gzip.compress(json.dumps(asdict(self), indent=1, sort_keys=True).encode(), mtime=0)

    @property
    def release(self) -> str:
        return '.'.join(self.kubelet.removeprefix('v').split('.')[:2])

    def runs(self, scenario: Scenario) -> list[Observations]:
        """The real runs of a scenario. There are none if it has changed since."""
        entry = self.scenarios.get(scenario.name)
        return entry['runs'] if entry and entry['fingerprint'] == scenario.fingerprint else []

    def add(self, scenario: Scenario, run: Observations) -> None:
        self.scenarios[scenario.name] = {'fingerprint': scenario.fingerprint, 'runs': [*self.runs(scenario), run]}
