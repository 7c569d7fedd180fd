"""An index of the free volumes, so that a claim's search takes the same time among ten and among ten thousand. Pure.

Volumes of one kind are kept in order of size: all together, under each of their labels, and under the places that
their node affinity names. A search reads the shortest of the lists that must hold its answer. It finds the first
result of `kcontrol.volumes.fitting_volumes`, or for a node the smallest.
"""

from bisect import bisect_left, insort
from collections.abc import Container, Iterable, Iterator, Mapping
from decimal import Decimal

from kcontrol.volumes import (
    ATTRIBUTES_CLASS_FIELD,
    class_of,
    is_free,
    is_reachable_from,
    mode_of,
    requested_size,
    selector_of,
    size_of,
)
from kcore.meta.objects import Obj, deleting, get_path, labels_of, name_of

_Kind = tuple[str, str, str]
"""The class, attributes class and volume mode, which a volume and its claim have in common."""
_Tag = tuple[str, ...]
_Shelf = dict[tuple[str, ...], list[tuple[Decimal, str]]]
"""The sizes and names of volumes in order, by their access modes."""
_ALL = ('all',)
_ANYWHERE = ('anywhere',)
_NAME = 'metadata.name'
_NODE_KEYS = (_NAME, 'kubernetes.io/hostname')


class FreeVolumes:
    def __init__(self) -> None:
        self._volumes: dict[str, Obj] = {}
        self._shelves: dict[_Kind, dict[_Tag, _Shelf]] = {}

    def changed(self, old: Obj | None, new: Obj | None) -> None:
        """Update the index for a changed PersistentVolume. This is an informer's handler."""
        self.put(name_of(new or old or {}), new)

    def put(self, name: str, volume: Obj | None) -> None:
        """Replace the volume of this name. None removes it, and so does one that is not free."""
        old = self._volumes.pop(name, None)
        if old is not None:
            self._remove(old)
        if volume is not None and is_free(volume) and not deleting(volume):
            self._volumes[name] = volume
            shelves = self._shelves.setdefault(_kind(volume), {})
            modes = _modes(volume)
            for tag in _tags(volume):
                insort(shelves.setdefault(tag, {}).setdefault(modes, []), (size_of(volume), name))

    def _remove(self, volume: Obj) -> None:
        shelves = self._shelves[_kind(volume)]
        modes = _modes(volume)
        for tag in _tags(volume):
            row = shelves[tag][modes]
            del row[bisect_left(row, (size_of(volume), name_of(volume)))]
            if not row:
                del shelves[tag][modes]
            if not shelves[tag]:
                del shelves[tag]
        if not shelves:
            del self._shelves[_kind(volume)]

    def search(self, claim: Obj) -> VolumeSearch:
        return VolumeSearch(claim, self._volumes, self._shelves.get(_kind(claim), {}))


class VolumeSearch:
    """The free volumes that fit one claim. It is valid until the index changes."""

    def __init__(self, claim: Obj, volumes: Mapping[str, Obj], shelves: Mapping[_Tag, _Shelf]) -> None:
        self._volumes = volumes
        self._shelves = shelves
        self._asked = requested_size(claim)
        self._modes = set(_modes(claim))
        self._selector = selector_of(claim)
        tags = _ALL, *(('label', *label) for label in self._selector.needs)
        self._shortest = min(([shelves.get(tag, {})] for tag in tags), key=_length)

    def best(self, node: str = '', labels: Mapping[str, str] | None = None, but: Container[str] = ()) -> Obj | None:
        """The best volume that this node can reach, or without `node` the best of all.

        Upstream's binder prefers fewer access modes to a smaller size, but its scheduler looks only at the size.
        Volumes named in `but` are skipped.
        """
        if not self._shelves:
            return None
        shelves = self._shortest
        labels = labels or {}
        if node:
            tags = _ANYWHERE, ('node', _NAME, node), *(('node', *label) for label in labels.items())
            shelves = min(shelves, [self._shelves[tag] for tag in tags if tag in self._shelves], key=_length)
        found: list[tuple[int, Decimal, str]] = []
        for modes, row in (pair for shelf in shelves for pair in shelf.items() if self._modes.issubset(pair[0])):
            for at in range(bisect_left(row, (self._asked, '')), len(row)):
                size, name = row[at]
                volume = self._volumes[name]
                is_wanted = name not in but and self._selector.matches(labels_of(volume))
                if is_wanted and (not node or is_reachable_from(volume, node, labels)):
                    found.append((0 if node else len(modes), size, name))
                    break
        return self._volumes[min(found)[2]] if found else None


def _length(shelves: Iterable[_Shelf]) -> int:
    return sum(len(row) for shelf in shelves for row in shelf.values())


def _kind(obj: Obj) -> _Kind:
    return class_of(obj), obj['spec'].get(ATTRIBUTES_CLASS_FIELD) or '', mode_of(obj['spec'])


def _modes(obj: Obj) -> tuple[str, ...]:
    return tuple(sorted(obj['spec'].get('accessModes') or ()))


def _tags(volume: Obj) -> set[_Tag]:
    return {_ALL, *(('label', *label) for label in labels_of(volume).items()), *_places(volume)}


def _places(volume: Obj) -> Iterator[_Tag]:
    """The index tags for a volume's node affinity. Each node that can reach the volume has one of them."""
    terms: list[Obj] = get_path(volume, 'spec.nodeAffinity.required.nodeSelectorTerms') or [{}]
    for term in terms:
        fields = (rule for rule in term.get('matchFields') or () if rule['key'] == _NAME)
        rules = [rule for rule in (*fields, *(term.get('matchExpressions') or ())) if rule['operator'] == 'In']
        narrowest = min(rules, key=lambda rule: rule['key'] not in _NODE_KEYS, default=None)
        if narrowest:
            yield from (('node', narrowest['key'], value) for value in narrowest.get('values') or ())
        else:
            yield _ANYWHERE
