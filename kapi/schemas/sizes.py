"""The limits of an object besides its bytes: the number of its values, and its nesting. They are measured in its JSON.

A value takes two bytes of JSON, but a hundred of memory and some microseconds in each step of a write. So it is their
number that bounds the work.
"""

from typing import Any

import orjson

VALUES_MAX = 200_000
"""The most scalars, lists and maps of an object. Argo's CRD of Workflow has 35,000 in 1.2 MB."""
BODY_VALUES_MAX = VALUES_MAX + 16
"""The most values of a request's body. The rest is for the resourceVersion, or for the operation of a patch."""
DEPTH_MAX = 248
"""The deepest nesting of a stored object, with its managedFields.

orjson writes 254 levels, and so does a client that uses it. A watch of Tables or a review wraps the object in more.
"""
_SPARE_LEVELS = 6
HEAVY_VALUES = 4_096
"""An object with more values than this is worked on in a thread. 64 bytes of text count as one."""
KEY_CHARS_MAX = 512


class TooManyValues(Exception):
    """An object, or what its defaults add, is over a limit (413)."""


class TooDeep(Exception):
    """An object is nested deeper than DEPTH_MAX (400)."""

    def __init__(self) -> None:
        super().__init__(f'the object is nested deeper than {DEPTH_MAX} levels, which include its managedFields')


def is_heavy(text: bytes) -> bool:
    """Whether the work on this JSON may hold up other requests."""
    return len(text) > 2 * HEAVY_VALUES and len(text) // 64 + _marks(text) > HEAVY_VALUES


def is_shallow(text: bytes) -> bool:
    """Whether JSON has so few lists and maps that it cannot be nested too deeply, even with managedFields."""
    return text.count(b'{') + text.count(b'[') < DEPTH_MAX // 2


def _marks(text: bytes) -> int:
    return text.count(b',') + text.count(b'[') + text.count(b'{')


def values_in(text: bytes) -> int:
    """The number of values in JSON, which is counted without building them."""
    unescaped = text.replace(b'\\\\', b'').replace(b'\\"', b'')
    bare = b'0'.join(unescaped.split(b'"')[::2]).translate(None, b' \t\r\n')
    return 1 + _marks(bare) - bare.count(b'[]') - bare.count(b'{}')


def has_more_values(text: bytes, limit: int = VALUES_MAX) -> bool:
    return len(text) > 2 * limit and _marks(text) >= limit and values_in(text) > limit


def check_values(text: bytes, what: str, limit: int = BODY_VALUES_MAX) -> None:
    """Raise TooManyValues if JSON has more than `limit` values. what: the message's name for it."""
    if has_more_values(text, limit):
        raise too_many_values(what)


def holds_more(obj: Any, limit: int) -> bool:
    """Whether a decoded object has more than `limit` values. It looks at no more than those."""
    left = limit - 1
    unseen = [obj]
    while unseen and left >= 0:
        holder = unseen.pop()
        left -= len(holder)
        items = holder.values() if isinstance(holder, dict) else holder
        unseen += [item for item in items if isinstance(item, dict | list)]
    return left < 0


def too_many_values(what: str) -> TooManyValues:
    return TooManyValues(f'{what} has too many values (scalars, lists and maps), the limit is {VALUES_MAX}')


def shallow_json(obj: Any) -> bytes:
    """The JSON of an object. Raises TooDeep."""
    try:
        return orjson.dumps([[[[[[obj]]]]]])[_SPARE_LEVELS:-_SPARE_LEVELS]
    except orjson.JSONEncodeError:
        raise TooDeep from None


def is_too_deep(obj: Any) -> bool:
    try:
        shallow_json(obj)
    except TooDeep:
        return True
    return False


def in_path(key: str) -> str:
    """A key for the path of an error. A long one is cut, because the path of each value below repeats it."""
    return key if len(key) <= KEY_CHARS_MAX else f'{key[:KEY_CHARS_MAX]}...'
