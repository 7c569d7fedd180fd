"""Parts of the schemas of custom resources."""

from typing import Any

from kcore.features.gates import gates_of

INT = {'type': 'integer'}
STR = {'type': 'string'}
OLDEST = gates_of('1.33')
RULES = 'x-kubernetes-validations'


def fields(**properties: Any) -> dict[str, Any]:
    return {'type': 'object', 'properties': properties}
