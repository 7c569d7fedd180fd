"""The fields in which upstream may refuse an empty list or map, because it tests them for nil.

The normal form drops such a value, so it is noted before. Protobuf cannot express it.
"""

from typing import Any

from kapi.kinds.gates import POD_SPECS, Tree, steps_of, tree_of
from kapi.registry.strategy import FieldPath
from kcore.meta.objects import Obj

_METADATA = 'metadata.finalizers|ownerReferences|managedFields'
_OF_POD_SPECS = ('resources.claims', f'volumes.ephemeral.volumeClaimTemplate.{_METADATA}')
_OWN = {
    'CustomResourceDefinition': (
        'spec.versions.schema.openAPIV3Schema.'
        'enum|allOf|anyOf|oneOf|definitions|patternProperties|x-kubernetes-list-map-keys',
    ),
    'Pod': (
        'spec.overhead',
        'spec.ephemeralContainers.ports|resizePolicy|restartPolicyRules',
        'spec.ephemeralContainers.resources.limits|requests|claims',
    ),
    'ResourceClaimTemplate': (f'spec.{_METADATA}',),
    'ResourceSlice': ('spec.devices|sharedCounters',),
}


def _tree(kind: str) -> Tree:
    in_spec = (f'{POD_SPECS[kind]}.{path}' for path in _OF_POD_SPECS if kind in POD_SPECS)
    return tree_of(map(steps_of, (*_OWN.get(kind, ()), *in_spec)))


_TREES = {kind: _tree(kind) for kind in (*_OWN, *POD_SPECS)}


def refusable_empties(obj: Obj) -> list[FieldPath]:
    """The paths of those fields that are empty in an object, whose types are not checked yet."""
    found: list[FieldPath] = []
    tree = _TREES.get(obj.get('kind', ''))
    if tree:
        _collect(obj, tree, (), found)
    return found


def _collect(value: Any, tree: Tree, path: FieldPath, found: list[FieldPath]) -> None:
    if isinstance(value, list):
        for index, item in enumerate(value):
            if isinstance(item, dict):
                _collect(item, tree, (*path, index), found)
    elif isinstance(value, dict):
        for key, below in tree.items():
            if key not in value:
                continue
            if below:
                _collect(value[key], below, (*path, key), found)
            elif value[key] in ([], {}):
                found.append((*path, key))
