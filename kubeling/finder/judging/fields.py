"""An object as flat fields, without what differs between any two runs: times, uids, addresses and versions.

This module applies the masks ASSIGNED and ORDER.
"""

import hashlib
import re
from typing import Any

import orjson

from kcore.caches import sized_cache
from kcore.contracts.simulation import NOWHERE, SCRIPT_PREFIX
from kcore.meta.objects import Obj
from kubeling.finder.model import without_padding

Fields = dict[str, str]
"""The values of an object's leaves, by their paths, such as `spec.ports[web].port`."""
VALUE_CHARS_MAX = 100
SUPERSEDED = '(superseded)'
"""The field that is added to all but the last entry of a history of conditions."""
_TIME = r'\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z| ?[+-]\d\d:?\d\d)?'
_ACCIDENTS = re.compile(
    rf'(?P<time>{_TIME})'
    r'|(?P<uid>[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12})'
    rf'|(?P<address>\b(?:127\.|{re.escape(NOWHERE)})\d{{1,3}}(?:\.\d{{1,3}}){{2}}\b)'
    r'|(?P<node>(?<![\w-])node-\d+\b)'
    r'|(?P<suffix>(?<=kube-api-access-)\w{5})'
)
_ASSIGNED = re.compile(r'(?:generation|resourceVersion|nodePort)$', re.IGNORECASE)
_METADATA = ('labels', 'annotations', 'ownerReferences', 'finalizers')
_IGNORED_KEYS = (SCRIPT_PREFIX, 'kubectl.kubernetes.io/last-applied-configuration')


def flatten(obj: Obj | None) -> Fields:
    """The fields of an object. The values of a Secret are replaced by their digests."""
    if obj is None or obj.get('kind') == 'CustomResourceDefinition':
        return {}
    content = {key: value for key, value in obj.items() if key not in {'apiVersion', 'kind'}}
    content['metadata'] = {key: obj['metadata'].get(key) for key in _METADATA}
    fields: Fields = {}
    for key, value in content.items():
        _collect(fields, key, value)
    if obj.get('kind') == 'Secret':
        secret = (path for path in fields if path.startswith(('data', 'metadata.annotations')))
        fields |= {path: f'(hidden {digest(fields[path])})' for path in secret}
    return fields


def without_times(obj: Obj) -> str:
    """The content of an object as a text that a heartbeat does not change."""
    content = obj | {'metadata': {key: obj['metadata'].get(key) for key in _METADATA}}
    return re.sub(_TIME, '', orjson.dumps(content, option=orjson.OPT_SORT_KEYS).decode())


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:6]


def changed_paths(old: Fields, new: Fields) -> list[str]:
    return [path for path in new | old if old.get(path) != new.get(path)]


def _collect(fields: Fields, path: str, value: Any) -> None:
    if isinstance(value, dict):
        for key, item in value.items():
            step = _step(key)
            if step and not (isinstance(item, int | str) and str(item).isdigit() and _ASSIGNED.search(key)):
                _collect(fields, path + step, item)
    elif isinstance(value, list):
        _collect_list(fields, path, value)
    elif isinstance(value, str):
        fields[path] = _masked(value)
    elif value is not None:
        fields[path] = orjson.dumps(value).decode()


def _collect_list(fields: Fields, path: str, items: list[Any]) -> None:
    """Collect a list without its order, where its items allow that. Of a history of conditions the latest count."""
    if not items:
        return
    if not all(isinstance(item, dict) for item in items):
        fields[path] = _masked(', '.join(sorted(map(str, items))))
        return
    for label in ('name', 'type'):
        named = {str(item.get(label)): item for item in items}
        if 'None' not in named and (len(named) == len(items) or path.endswith('conditions')):
            break
    else:
        named = {str(index): item for index, item in enumerate(items)}
    for name, item in named.items():
        _collect(fields, f'{path}[{_masked(name)}]', item)
        if len(named) < len(items) and item is not items[-1]:
            fields[f'{path}[{_masked(name)}].{SUPERSEDED}'] = 'true'


@sized_cache(4096)
def _step(key: str) -> str:
    """The part of a path for a key; empty if the field is left out."""
    if key.startswith(_IGNORED_KEYS):
        return ''
    return f'.{key}' if key.isidentifier() else f'[{_masked(key)}]'


@sized_cache(4096)
def _masked(text: str) -> str:
    text = _ACCIDENTS.sub(lambda match: f'<{match.lastgroup}>', text)
    if len(text) > VALUE_CHARS_MAX or not text.isprintable():
        # A status message may quote the sample's padded name, which would push the operator's complaint past the cut.
        beginning = without_padding(text)[:VALUE_CHARS_MAX]
        return f'{" ".join(beginning.split())}… ({digest(text)})'
    return text
