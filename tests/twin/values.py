"""The values that the generator tries in a field, and how it puts one into an object."""

import copy
import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path as File
from random import Random
from typing import Any

from kcore import goyaml
from kcore.meta.objects import Obj
from tests.twin.compare import ABSENT, Path, dotted
from tests.twin.shapes import ANY_KEY, Shape

_PLAUSIBLE = {
    'string': 'a',
    'integer': 1,
    'number': 1.5,
    'boolean': True,
    'quantity': '1',
    'int-or-string': 1,
    'bytes': 'YQ==',
    'time': '2020-01-02T03:04:05Z',
    'any': {'a': 1},
}
_TRIED: dict[str, tuple[Any, ...]] = {
    'string': ('', 'b', 'Not Valid!', 'a' * 64, 'a' * 300),
    'integer': (0, -1, 2, 101, 65536, 2**31 - 1, 2**31),
    'number': (0, -1, 1e10),
    'boolean': (False,),
    'quantity': ('0', 0, '-1', '0.5', 20, '1e3', '1024Mi', '1.0001m', '1.5Gi', 'x'),
    'int-or-string': (0, -1, 80, 65536, '', '0%', '50%', '150%', 'http', '1', 'Not Valid!'),
    'bytes': ('', 'not base64'),
    'time': ('2020-01-02T05:04:05+02:00', '2020-01-02T03:04:05.123456Z', 'yesterday'),
    'any': ('a', 0, [], {}),
    'array': ([], [None]),
    'map': ({},),
    'object': ({},),
}
_WRONG = {'string': 1, 'integer': '1', 'boolean': 'true', 'array': {}, 'map': 'a', 'object': 'a'}
_WORDS = (
    'A', 'a.b', 'a/b', 'a.b/c', '-a', 'a-', 'a_b', '1', '..', '../a', '/a', '/a/../b', 'a:b', 'a%b', '*', '*.a.b', ' a',
    'é', '1.2.3.4', 'a=b', 'kubernetes.io/a', 'None',
)  # fmt: skip
_ADDRESSES = (
    '10.1.2.3',
    '0.0.0.0',
    '169.254.1.1',
    '224.0.0.1',
    'fd00::1',
    'FD00:0::1',
    '10.1.0.0/16',
    '10.1.2.3/16',
    '::ffff:10.1.2.3',
)
_KEYS = ('', 'Not Valid!', 'a.b/c', 'a' * 254, '..a')
_RESOURCES = (
    'memory',
    'storage',
    'pods',
    'ephemeral-storage',
    'hugepages-2Mi',
    'a.b/c',
    'requests.cpu',
    'count/pods',
    'a',
)
_UNIONS = frozenset({
    'Probe', 'LifecycleHandler', 'EnvVarSource', 'EnvFromSource', 'Volume', 'VolumeProjection', 'PersistentVolumeSpec',
    'IngressBackend', 'DownwardAPIVolumeFile', 'PodFailurePolicyRule', 'ContainerState',
})  # fmt: skip
"""Definitions whose fields of the type `object` exclude each other, except those of `_BESIDE`."""
_BESIDE = frozenset({'claimRef', 'nodeAffinity'})


@cache
def samples() -> Obj:
    return dict(goyaml.load(File(__file__).with_name('samples.yaml').read_bytes()))


def plausible(shape: Shape, wanted: str | int = '') -> Any:
    """A value that is probably valid. Of a definition's samples, one that has the field `wanted` is preferred."""
    fields = samples()['fields']
    known = fields.get(f'{shape.owner}.{shape.field}', fields.get(shape.field))
    if shape.type == 'array':
        return [plausible(shape.children[0])]
    if shape.type == 'map':
        return {_key(shape): plausible(shape.children[ANY_KEY])}
    choices = samples()['definitions'].get(shape.name)
    if choices:
        return copy.deepcopy(next((choice for choice in choices if wanted in choice), choices[0]))
    if shape.type == 'object':
        required = (key for key in shape.schema.get('required', ()) if key in shape.children)
        return {key: plausible(shape.children[key]) for key in required}
    if (
        known is not None
        and shape.type in {'string', 'integer', 'bytes'}
        and isinstance(known, int) == (shape.type == 'integer')
    ):
        return known
    if shape.name == 'MicroTime':
        return '2020-01-02T03:04:05.000006Z'
    return copy.deepcopy(shape.schema['enum'][0] if shape.schema.get('enum') else _PLAUSIBLE[shape.type])


def _key(shape: Shape) -> str:
    return 'cpu' if shape.children[ANY_KEY].type == 'quantity' else 'a'


def tried(shape: Shape, random: Random) -> Iterator[tuple[Any, float]]:
    """The values to try in a field, each with its weight in a sample."""
    good = plausible(shape)
    yield good, 3
    yield ABSENT, 1
    yield None, 0.2
    yield _WRONG.get(shape.type, True if shape.type != 'any' else 1.5), 0.2
    values = list(_TRIED[shape.type])
    if shape.type == 'string':
        enum = shape.schema.get('enum') or samples()['enums'].get(f'{shape.owner}.{shape.field}')
        values = [*enum, '', 'Other'] if enum else [*values, *random.sample(_WORDS, 3)]
        if re.search(r'(^ip|IP|[cC][iI][dD][rR]|^address|^except|^nameserver)(e?s)?$|Ranges$', shape.field):
            values += _ADDRESSES
    elif shape.type == 'integer':
        values.append(random.randrange(2 ** random.randrange(2, 18)))
    elif shape.type == 'array':
        values.append(good * 2)
    elif shape.type == 'map':
        ((key, value),) = good.items()
        values += [{other: value} for other in (_RESOURCES if key == 'cpu' else _KEYS)]
    elif shape.type == 'object':
        yield {**good, 'unknown': 1}, 0.3
    yield from ((value, 1) for value in values)


@dataclass(frozen=True, slots=True)
class Edit:
    path: Path
    value: Any

    def __str__(self) -> str:
        return f'{dotted(self.path)}={self.value!r:.60}'

    def reach(self, obj: Any) -> int:
        """How many steps of the path the object has."""
        for depth, step in enumerate(self.path):
            if not isinstance(obj, dict | list) or not obj or (step not in obj and step not in {0, ANY_KEY}):
                return depth
            obj = next(iter(obj.values() if isinstance(obj, dict) else obj)) if step in {0, ANY_KEY} else obj[step]
        return len(self.path)

    def applied(self, obj: Obj, shape: Shape) -> Obj:
        """Return a copy of the object with the edit's value. Missing parents are filled with plausible values."""
        return dict(_placed(obj, shape, self.path, self.value))


def _placed(parent: Any, shape: Shape, path: Path, value: Any) -> Any:
    if not path:
        return copy.deepcopy(value)
    step = path[0]
    child = shape.children[path[0]]
    if not isinstance(parent, list if step == 0 else dict):
        if step == 0:
            parent = []
        elif step == ANY_KEY:
            parent = {}
        else:
            parent = plausible(shape, step)
    dropped = value is ABSENT and len(path) == 1
    if step == 0:
        return ([] if dropped else [_placed(next(iter(parent), None), child, path[1:], value)]) + parent[1:]
    if step == ANY_KEY:
        step = min(parent, default=_key(shape))
    if dropped:
        return {key: other for key, other in parent.items() if key != step}
    if shape.name in _UNIONS and child.type == 'object' and step not in _BESIDE and len(path) > 1:
        rivals = {key for key, other in shape.children.items() if other.type == 'object'} - _BESIDE - {step}
        parent = {key: other for key, other in parent.items() if key not in rivals}
    return {**parent, step: _placed(parent.get(step), child, path[1:], value)}
