"""The clients that have requested a deprecated kind from this API server since its start."""

from collections import Counter
from typing import NamedTuple

from kcore.meta.gvk import Resource

USES_MAX = 1_000
"""The most distinct uses of deprecated kinds that are remembered. The oldest is forgotten first."""
TEXT_MAX = 200


class Use(NamedTuple):
    resource: Resource
    user: str
    agent: str


class DeprecatedUses:
    def __init__(self) -> None:
        self.requests: Counter[Use] = Counter()

    def note(self, resource: Resource, user: str, agent: str) -> None:
        self.requests[Use(resource, user[:TEXT_MAX], agent[:TEXT_MAX])] += 1
        if len(self.requests) > USES_MAX:
            del self.requests[next(iter(self.requests))]
