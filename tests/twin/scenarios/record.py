"""What a scenario left behind, in a form that two clusters can agree on.

Masked: uids, times, versions, allocated addresses, template hashes, random suffixes, keys and tokens, and the order of
lists that upstream builds from maps. `null` is read as absent. managedFields and the repetitions of an Event are not
compared.
"""

import json
import re
from collections.abc import Iterable, Iterator, Mapping
from itertools import zip_longest
from typing import Any, NamedTuple

from kcore.meta.objects import Obj, name_of

Record = dict[str, list[Obj]]
"""Masked objects by title. Objects with generated names share a title."""

_TEXTS = {
    'PEM': r'^LS0tLS1CRUdJT[A-Za-z0-9+/=]+',  # in base64
    'UID': r'[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}',
    'TIME': r'\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z',
    'ADDRESS': r'\b(10|127|238)\.\d+\.\d+\.\d+',
    'CHECKSUM': r'(?<=csi-)[0-9a-f]{64}',
    'HASH': r'(?<=-)[bcdfghjklmnpqrstvwxz2456789]{8,10}(?=")',  # of a ReplicaSet that was refused
    '*': r'(?<=-)[bcdfghjklmnpqrstvwxz2456789]{5}\b',
}
_PATTERNS = [(re.compile(pattern), mask) for mask, pattern in _TEXTS.items()]
_RIVALS = re.compile(r'(?<=multiple HPAs: \[)[^]]*')
_DROPPED = {'resourceVersion', 'managedFields'}
_OPAQUE = {'ca.crt', 'token', 'certificate', 'reportingInstance', 'nodePort', 'extra'}
_UNORDERED = {'endpoints', 'subsets', 'addresses', 'notReadyAddresses', 'ports', 'taints'}
_RACES = ('the object has been modified', 'Endpoints "', 'endpoints "')
"""Warnings that only say that a controller's cache was behind."""


class Pair(NamedTuple):
    title: str
    expected: Obj | None
    found: Obj | None

    @property
    def agrees(self) -> bool:
        return self.expected == self.found


def record(objects: Iterable[Obj], names: Mapping[str, str]) -> Record:
    """Mask objects into a record. names: the replacements for the namespace and for each template hash."""
    found: Record = {}
    told: set[tuple[str, str, str]] = set()
    for obj in objects:
        if obj['kind'] != 'Event':
            shown = _masked(obj, names)
            found.setdefault(f'{obj["kind"]} {name_of(shown)}', []).append(shown)
            continue
        message = obj.get('message', '').removeprefix('(combined from similar events): ')
        event = {k: v for k, v in obj.items() if k not in ('metadata', 'count', 'series')} | {'message': message}
        event = _masked(event, names) | {'counted': 'count' in obj}
        about = event['involvedObject']
        # A warning comes again with each retry, and may name another random suffix each time.
        fact = (
            obj['involvedObject'].get('uid', ''),
            obj['reason'],
            event['message'] if obj['type'] == 'Warning' else message,
        )
        if fact not in told and not any(race in message for race in _RACES):
            told.add(fact)
            found.setdefault(f'Event {obj["reason"]} of {about["kind"]} {about["name"]}', []).append(event)
    return {title: sorted(group, key=_text) for title, group in found.items()}


def _masked(value: Any, names: Mapping[str, str], key: str = '') -> Any:
    if value and key in _OPAQUE:
        return key.upper()
    if isinstance(value, dict):
        kept = ((k, v) for k, v in value.items() if v is not None and k not in _DROPPED)
        return {_masked(k, names): _masked(v, names, k) for k, v in kept}
    if isinstance(value, list):
        items = [_masked(item, names) for item in value]
        return sorted(items, key=_text) if key in _UNORDERED else items
    if isinstance(value, str):
        for name, mask in names.items():
            value = value.replace(name, mask)
        for pattern, mask in _PATTERNS:
            value = pattern.sub(mask, value)
        value = _RIVALS.sub(lambda found: ' '.join(sorted(found[0].split())), value)
    return value


def _text(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


def pairs(expected: Record, found: Record) -> Iterator[Pair]:
    """Pair the objects of two records by title. Within one title, equal objects are paired first."""
    for title in sorted(expected.keys() | found.keys()):
        lonely = []
        others = [*found.get(title, ())]
        for obj in expected.get(title, ()):
            if obj in others:
                others.remove(obj)
                yield Pair(title, obj, obj)
            else:
                lonely.append(obj)
        yield from (Pair(title, one, other) for one, other in zip_longest(lonely, others))


def differences(expected: Any, found: Any, path: str = '') -> Iterator[tuple[str, str, str]]:
    """(path, expected, found) of each place where two values differ."""
    if isinstance(expected, dict) and isinstance(found, dict):
        for key in sorted(expected.keys() | found.keys()):
            yield from differences(expected.get(key), found.get(key), f'{path}.{key}')
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        for one, other in zip(expected, found, strict=True):
            yield from differences(one, other, f'{path}[]')
    elif expected != found:
        yield path, _brief(expected, path), _brief(found, path)


def _brief(value: Any, path: str) -> str:
    if value is None:
        return 'absent'
    return _text(value if path else value.get('message', 'present'))
