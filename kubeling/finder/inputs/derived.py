"""The steps that can be derived from a sample. The first run finds out which of the changes have an effect."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Any

from kcore.meta.objects import Obj, name_of, namespace_of
from kubeling.finder.model import Action, Step, short, target_of

CANDIDATES = 3
"""How many numbers, and how many flags, are tried for one sample."""
_TELLING = re.compile(
    r'replicas|^size$|count$|instances|members|nodes|shards|workers|parallelism|enabled?$', re.IGNORECASE
)
_FieldPath = tuple[str | int, ...]


def creation(sample: Obj) -> Step:
    target = target_of(sample)
    return Step(f'create {short(target)}', (Action('apply', target, namespace_of(sample), sample),))


def deletion(sample: Obj, samples: Sequence[Obj]) -> Step:
    """Delete a sample after those that name it, because a finalizer may rightly protect it while it is in use."""
    users = users_of(sample, samples)
    actions = tuple(Action('delete', target_of(obj), namespace_of(obj)) for obj in (*users, sample))
    others = ' and the samples that name it' if users else ''
    return Step(f'delete {short(target_of(sample))}{others}', actions)


def recreation(sample: Obj, samples: Sequence[Obj]) -> Step:
    """Create again what `deletion` has deleted."""
    actions = tuple(creation(obj).actions[0] for obj in (sample, *users_of(sample, samples)))
    return Step(f'create {short(target_of(sample))} again', actions)


def users_of(sample: Obj, samples: Sequence[Obj]) -> list[Obj]:
    """The samples of other kinds that have this one's name in their spec."""
    others = (other for other in samples if other['kind'] != sample['kind'] and name_of(other))
    return [other for other in others if any(value == name_of(sample) for _, value in _leaves((), other.get('spec')))]


def child_deletion(sample: Obj, resource: str, namespace: str) -> Step:
    title = f'delete one of the {short(resource)} of {short(target_of(sample))}'
    return Step(title, (Action('delete', resource, namespace, owner=name_of(sample)),))


def pod_deletion(sample: Obj) -> Step:
    return Step(f'delete a pod of {short(target_of(sample))}', (Action('delete-pod', owner=name_of(sample)),))


def changes(sample: Obj, kind: type[int]) -> list[tuple[Step, Step]]:
    """Steps that change one number or one flag, each with the step that changes it back. The likeliest come first."""
    leaves = [(path, value) for path, value in _leaves(('spec',), sample.get('spec')) if type(value) is kind]
    leaves.sort(key=lambda leaf: (not _TELLING.search(str(leaf[0][-1])), _is_switched_off(sample, leaf[0])))
    return [
        (
            _setting(sample, path, not value if kind is bool else value + 1, 'to'),
            _setting(sample, path, value, 'back to'),
        )
        for path, value in leaves[:CANDIDATES]
    ]


def _leaves(path: _FieldPath, value: Any) -> Iterator[tuple[_FieldPath, Any]]:
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from _leaves((*path, key), item)
    else:
        yield path, value


def _is_switched_off(sample: Obj, path: _FieldPath) -> bool:
    """Whether a field lies in a section with `enabled: false`."""
    section: Any = sample
    for key in path:
        if isinstance(section, dict) and section.get('enabled') is False and key != 'enabled':
            return True
        section = section[key]
    return False


def _setting(sample: Obj, path: _FieldPath, value: int, words: str) -> Step:
    target = target_of(sample)
    pointer = ''.join('/' + str(key).replace('~', '~0').replace('/', '~1') for key in path)
    operation = 'replace' if isinstance(path[-1], int) else 'add'  # an operator's update may drop a false or a 0
    patch = [{'op': operation, 'path': pointer, 'value': value}]
    title = f'set {".".join(map(str, path))} of {short(target)} {words} {str(value).lower()}'
    return Step(title, (Action('patch', target, namespace_of(sample), patch),))
