"""A custom resource with validation rules."""

from typing import Any

from kcore.meta.objects import Obj
from tests.support.kapi.crd.schemas import INT, RULES

INNER = {'type': 'object', 'x-kubernetes-embedded-resource': True, 'x-kubernetes-preserve-unknown-fields': True}
POSITIVE = {**INT, RULES: [{'rule': 'self > 0'}]}


def thing(spec: Any, **metadata: Any) -> Obj:
    return {'metadata': {'name': 'a', **metadata}, 'spec': spec}
