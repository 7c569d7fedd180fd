"""Builds the admission policies whose expressions are type-checked."""

from typing import Any


def policy(*expressions: str, **spec: Any) -> dict[str, Any]:
    rule = {
        'operations': ['*'],
        'apiGroups': ['apps', ''],
        'apiVersions': ['v1'],
        'resources': ['deployments', 'replicasets', 'deployments/scale', '*/status', 'nothing'],
    }
    validations = [{'expression': e} for e in expressions]
    constraints = {'resourceRules': [rule]}
    return {'metadata': {'name': 'p'}, 'spec': {'matchConstraints': constraints, 'validations': validations, **spec}}
