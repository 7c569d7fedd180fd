"""Compares the operator's children after a change of a sample with those of a sample that was created that way."""

import re
from collections.abc import Iterator, Sequence
from itertools import takewhile

from kubeling.finder.judging.comparison import DATA, ZERO, by_name, shape, shown, values_at
from kubeling.finder.judging.masks import Mask
from kubeling.finder.judging.names import Names, without_hashes
from kubeling.finder.judging.records import Effect, Event, Item, Key, Record, State
from kubeling.finder.model import MARKER
from kubeling.finder.results import Severity

_OF_THE_PAST = re.compile(r'^jobs\.|^replicasets\.|revisions\.')
"""The resources that record what has happened."""
_COUNTER = re.compile(r'(labels|annotations|selector)[.\[].*(revision|hash|checksum|restart)', re.IGNORECASE)


class Children:
    """The comparison of states, with what the reference runs have taught about randomness."""

    def __init__(self, references: Sequence[Record], runs: Sequence[Record], names: Names, field: str) -> None:
        self._names = names
        self._field = field
        self._references = [self._of(record.after) for record in references]
        records = (*references, *runs)
        # Mask.BUILT_IN and Mask.START: only what the operator wrote during a step is compared.
        self._keys = dict.fromkeys(names.general(write.key) for record in records for write in record.writes)
        self._restless = {(names.general(key), path) for record in records for key, path in record.restless}

    def count(self, state: State) -> int:
        return sum(len(items) for key, items in self._of(state).items() if key in self._keys)

    def differences(self, state: State, controls: Sequence[State]) -> list[Effect | Mask]:
        """An effect for each difference from all controls, or the rule that excuses it."""
        ours = self._of(state)
        theirs = [self._of(control) for control in controls]
        found: list[Effect | Mask] = []
        for key in self._keys:
            name = key.beside(self._names.samples)
            items = ours.get(key, [])
            expected = [control.get(key, []) for control in theirs]
            if _OF_THE_PAST.search(key.resource):  # Mask.HISTORY
                continue
            if len(items) < min(map(len, expected)):
                found.append(Effect(Severity.WRONG_STATE, 'stale', f'{name} is missing', key))
            elif len(items) > max(map(len, expected)):
                found.append(Mask.REPLACED if self._is_replaced(key, theirs[0]) else _surplus(key, name, theirs[0]))
            elif items and all(expected):
                found += self._content(key, items, expected)
        return found

    def _of(self, state: State) -> dict[Key, list[Item]]:
        return by_name({uid: item for uid, item in state.items() if item.creator == 'operator'}, self._names)

    def _is_replaced(self, key: Key, expected: dict[Key, list[Item]]) -> bool:
        """Whether this is a headless Service of the unchanged sample, and the change brings other Services."""
        unchanged = self._references[0]
        is_headless = key.resource == 'services' and values_at(unchanged.get(key, ()), 'spec.clusterIP') == {'None'}
        return is_headless and any(other.resource == 'services' and other not in unchanged for other in expected)

    def _is_varied(self, path: str) -> bool:
        """Whether an annotation has the key that the change adds, sets or removes. Then it is no framework's record."""
        key = path.removeprefix('metadata.annotations').strip('.[]')
        return MARKER in key or self._field.endswith(f'.{key}')

    def _content(self, key: Key, items: list[Item], expected: list[list[Item]]) -> Iterator[Effect | Mask]:
        references = [reference[key] for reference in self._references if key in reference]
        random_keys = _varying_shapes(expected) | _varying_shapes(references)
        for path in sorted(_paths(items) | _paths(expected[0]), key=lambda path: (path.startswith('metadata'), path)):
            found = values_at(items, path)
            wanted = values_at(expected[0], path)
            if path.startswith('status') or (key, path) in self._restless:  # Mask.HISTORY and Mask.RESTLESS
                continue
            if any(found == values_at(control, path) for control in expected):
                continue
            if found and wanted and (_varies(expected, path) or _varies(references, path)):  # Mask.RANDOM
                continue
            if not (found and wanted) and (found | wanted <= ZERO or shape(path) in random_keys):  # also Mask.ZERO
                continue
            text = f'{path} of {key.beside(self._names.samples)} is {shown(found)} instead of {shown(wanted)}'
            if key.resource in DATA - {'namespaces'} or 'volumeClaimTemplates' in path:
                yield Mask.RETAINED
            elif path.startswith('metadata.annotations') and not self._is_varied(path):
                continue  # Mask.ANNOTATION
            elif not _COUNTER.search(path):  # Mask.HISTORY
                # The id has no path, because an operator that never updates a child shows that in every field.
                yield Effect(Severity.WRONG_STATE, 'stale', text, key)


def is_compared(write: Event, record: Record) -> bool:
    """Whether a comparison of the states sees the object of a write."""
    is_passing = write.uid not in record.before and write.uid not in record.after
    return not (is_passing or _OF_THE_PAST.search(write.key.resource))


def is_childless(sample: Key, creations: Record) -> bool:
    """Whether a run has created a sample, and the operator has done nothing for it."""
    events = creations.events
    places = [place for place, event in enumerate(events) if event.actor == 'scenario' and event.key == sample]
    if not places:
        return False
    uid = events[places[0]].uid
    following = takewhile(lambda event: event.actor != 'scenario', events[places[0] + 1 :])
    has_reaction = any(event.request and event.uid != uid for event in following)
    return not (has_reaction or any(uid in item.owners for item in creations.after.values()))


def _surplus(key: Key, name: str, expected: dict[Key, list[Item]]) -> Effect | Mask:
    if key.resource in DATA or key.resource == 'secrets':
        return Mask.RETAINED
    # Earlier revisions of a workload still name the ConfigMaps that have a hash of their content in their names.
    stems = {without_hashes(other.name) for other in expected if other.resource == key.resource and other != key}
    if key.resource == 'configmaps' and without_hashes(key.name) in stems:
        return Mask.HISTORY
    return Effect(Severity.LEAK, 'remains', f'{name} is left behind', key)


def _paths(items: Sequence[Item]) -> set[str]:
    return {path for item in items for path in item.fields}


def _varies(runs: Sequence[Sequence[Item]], path: str) -> bool:
    return len({values_at(items, path) for items in runs}) > 1


def _varying_shapes(runs: Sequence[Sequence[Item]]) -> set[str]:
    """The shapes of the paths that only some of these runs have, because a key in them is random."""
    known = [_paths(items) for items in runs]
    return {shape(path) for paths in known for path in paths if any(path not in others for others in known)}
