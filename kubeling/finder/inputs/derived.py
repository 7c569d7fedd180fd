"""The steps that can be derived from a sample. The first run finds out which of the changes have an effect."""

import re
from collections.abc import Iterator, Sequence
from typing import Any

from kcore.meta.objects import Obj, name_of, namespace_of
from kubeling.finder.model import Action, Step, short, target_of

CANDIDATES = 3
"""How many numbers, and how many flags, are tried for one sample."""
CHILDREN = ('services', 'configmaps', 'deployments.apps', 'statefulsets.apps', 'daemonsets.apps', 'jobs.batch', 'pods')
"""The resources of which the default scenario deletes one. They hold no data, so an operator can restore them."""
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
    return [
        other
        for other in samples
        if other['kind'] != sample['kind'] and name_of(other) and names(other, name_of(sample))
    ]


def names(sample: Obj, name: str) -> bool:
    """Whether a sample has a name in its spec."""
    return bool(name) and any(value == name for _, value in leaves((), sample.get('spec')))


def in_order(samples: Sequence[Obj]) -> list[Obj]:
    """The samples, each after those that it names. An operator need not come back to one that was too early."""
    waiting = list(samples)
    ordered: list[Obj] = []

    def add(sample: Obj) -> None:
        waiting.remove(sample)
        for other in list(waiting):
            # Samples that name each other keep the order of their files.
            is_needed = names(sample, name_of(other)) and not names(other, name_of(sample))
            if is_needed and other in waiting:
                add(other)
        ordered.append(sample)

    while waiting:
        add(waiting[0])
    return ordered


def child_deletion(sample: Obj, resource: str, namespace: str) -> Step:
    title = f'delete one of the {short(resource)} of {short(target_of(sample))}'
    return Step(title, (Action('delete', resource, namespace, owner=name_of(sample)),))


def pod_deletion(sample: Obj) -> Step:
    return Step(f'delete a pod of {short(target_of(sample))}', (Action('delete-pod', owner=name_of(sample)),))


def changes(sample: Obj, kind: type[int]) -> list[tuple[Step, Step]]:
    """Steps that change one number or one flag, each with the step that changes it back. The likeliest come first."""
    found = [(path, value) for path, value in leaves(('spec',), sample.get('spec')) if type(value) is kind]
    found.sort(key=lambda leaf: (not _TELLING.search(str(leaf[0][-1])), _is_switched_off(sample, leaf[0])))
    return [
        (
            _setting(sample, path, not value if kind is bool else value + 1, 'to'),
            _setting(sample, path, value, 'back to'),
        )
        for path, value in found[:CANDIDATES]
    ]


def leaves(path: _FieldPath, value: Any) -> Iterator[tuple[_FieldPath, Any]]:
    """The plain values inside a value, each with its path."""
    if isinstance(value, dict | list):
        for key, item in value.items() if isinstance(value, dict) else enumerate(value):
            yield from leaves((*path, key), item)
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
