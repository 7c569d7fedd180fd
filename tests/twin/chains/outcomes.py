"""What a server did in a case, and the file that keeps the real server's outcomes so that they can be replayed."""

import json
import lzma
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any, Self

from kcore.meta.objects import Obj
from tests.twin.recordings import ControlPlaneRecording


@dataclass(frozen=True)
class Outcome:
    """One case on one server."""

    seed: int
    given: str
    """What the seed drew, as text for the report. It is the same on every server, and shows a stale recording."""
    allowed: bool
    seen: Obj
    """The masked JSON values that are compared, by names such as `response`, `reviews` and `audit`."""


def by_manager(value: Any, key: str = '') -> Any:
    """A value whose managedFields are maps. Their order depends on whether two writes fell into the same second."""
    if isinstance(value, dict):
        return {name: by_manager(below, name) for name, below in value.items()}
    if not isinstance(value, list):
        return value
    if key != 'managedFields':
        return [*map(by_manager, value)]
    found: Obj = {}
    for entry in sorted(value, key=lambda entry: json.dumps(entry.get('fieldsV1'), sort_keys=True)):
        owner = ' '.join(entry[name] for name in ('manager', 'operation', 'apiVersion', 'subresource') if name in entry)
        found[f'{owner} again' if owner in found else owner] = entry
    return found


def by_seed(outcomes: Iterable[Outcome]) -> dict[int, list[Outcome]]:
    found: dict[int, list[Outcome]] = {}
    for outcome in outcomes:
        found.setdefault(outcome.seed, []).append(outcome)
    return found


@dataclass
class Recording(ControlPlaneRecording):
    """The outcomes of a real server."""

    CONTENTS = 'responses'

    outcomes: dict[int, list[Outcome]] = field(default_factory=dict)
    """The outcomes of each seed's cases, in their order."""

    @classmethod
    def decode(cls, data: bytes) -> Self:
        stored = json.loads(lzma.decompress(data))
        return cls(stored['version'], by_seed(Outcome(**fields) for fields in stored['outcomes']))

    def encode(self) -> bytes:
        outcomes = [vars(outcome) for seed in sorted(self.outcomes) for outcome in self.outcomes[seed]]
        return lzma.compress(json.dumps({'version': self.version, 'outcomes': outcomes}).encode())

    def lacks(self, others: dict[int, list[Outcome]]) -> list[int]:
        """The seeds of another server's outcomes that are not recorded, or that drew other cases then."""
        return [
            seed
            for seed, outcomes in others.items()
            if [one.given for one in outcomes] != [one.given for one in self.outcomes.get(seed, ())]
        ]
