"""What calls cost at run time, in cel-go's units. A function that is not listed costs 1.

The price is charged before the call. Unlike upstream's, it includes the size of a result that can be far larger than
the arguments. Source: cel-go interpreter/runtimecost.go, apiserver pkg/cel/library/cost.go.
"""

from collections.abc import Callable, Mapping
from typing import Any

_SIZED = (str, bytes, list, dict)


def _size(value: Any) -> int:
    return len(value) if isinstance(value, _SIZED) else 1


def _scan(value: Any, *_: Any) -> int:
    return (_size(value) + 9) // 10


def _walk(value: Any = None, *_: Any) -> int:
    return len(value) if isinstance(value, list) else _scan(value)


def _compare(a: Any, b: Any) -> int:
    return (min(len(a), len(b)) + 9) // 10 if isinstance(a, _SIZED) and isinstance(b, _SIZED) else 1


def _search(text: str, pattern: str, *_: Any) -> int:
    return (len(text) // 10 + 1) * ((len(pattern) + 3) // 4)


def _replace(text: str, old: str, new: str, count: int = -1) -> int:
    times = text.count(old) if count < 0 else min(count, text.count(old))
    return (2 * len(text) + times * max(len(new) - len(old), 0) + 9) // 10


def _join(items: list[Any], separator: str = '') -> int:
    return (sum(map(_size, items)) + len(items) * max(len(separator), 1) + 4) // 5


_SCANS = (
    'lowerAscii', 'upperAscii', 'substring', 'trim', 'bytes', 'strings.quote', 'jsonpatch.escapeKey',
    'url', 'isURL', 'ip', 'isIP', 'ip.isCanonical', 'cidr', 'isCIDR', 'quantity', 'isQuantity', 'semver', 'isSemver',
    'duration', 'startsWith', 'endsWith', 'reverse', 'slice',
)  # fmt: skip
_WALKS = (
    'isSorted', 'sum', 'min', 'max', 'indexOf', 'lastIndexOf', 'optional.unwrap', 'unwrapOpt', 'sort', 'distinct',
    'includes',
)  # fmt: skip
TURNS: Mapping[str, tuple[int, int]] = {
    'all': (3, 0),
    'exists': (4, 0),
    'existsOne': (0, 2),
    'filter': (0, 13),
    'map': (0, 12),
    'transformList': (0, 12),
    'transformMap': (0, 3),
    'transformMapEntry': (0, 2),
    'sortBy': (0, 13),
}
"""What a macro costs for each element that it looks at, and for each that it counts or keeps."""
PRICES: Mapping[str, Callable[..., int]] = {
    **dict.fromkeys(_SCANS, _scan),
    **dict.fromkeys(_WALKS, _walk),
    **dict.fromkeys(('_==_', '_!=_', '_<_', '_<=_', '_>_', '_>=_'), _compare),
    **dict.fromkeys(('matches', 'find', 'findAll'), _search),
    **dict.fromkeys(('sets.contains', 'sets.intersects'), lambda a, b: 1 + len(a) * len(b)),
    'sets.equivalent': lambda a, b: 1 + 2 * len(a) * len(b),
    '_+_': lambda a, b: (_size(a) + _size(b) + 9) // 10,
    '@in': lambda _, items: len(items) if isinstance(items, list) else 1,
    'check': lambda *_: 350_000,
    'contains': lambda text, part: _scan(text) * _scan(part),
    'split': lambda text, *_: (len(text) + 4) // 5,
    'replace': _replace,
    'join': _join,
    'format': lambda text, values: _scan(text) + sum(map(_scan, values)),
    'flatten': lambda items, *_: sum(map(_size, items)),
    'validate': lambda _, text: 8 * _scan(text),
    'lists.range': abs,
}
