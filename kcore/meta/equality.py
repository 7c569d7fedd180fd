"""Equality of decoded JSON. Python's `==` is too weak for it: it takes `true` for 1 and `false` for 0."""

from typing import Any

import orjson


def equal(a: Any, b: Any) -> bool:
    """Whether two JSON values are equal. Key order does not count, and 1.0 equals 1, since clients write either."""
    try:
        return a is b or (a == b and (orjson.dumps(a) == orjson.dumps(b) or _same_booleans(a, b)))
    except orjson.JSONEncodeError:  # YAML also has huge numbers, and numbers as keys
        return _same_booleans(a, b)


def _same_booleans(a: Any, b: Any) -> bool:
    if isinstance(a, dict):
        return all(map(_same_booleans, a.values(), map(b.get, a), strict=False))
    if isinstance(a, list):
        return all(map(_same_booleans, a, b, strict=False))
    return isinstance(a, bool) == isinstance(b, bool)
