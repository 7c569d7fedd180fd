"""A cache for functions whose arguments are users' texts, which a number of entries alone does not bound."""

import dataclasses
import functools
from collections.abc import Callable
from typing import Any, cast
from weakref import WeakSet

TEXT_BYTES_MAX = 1 << 20
"""The default limit on the texts in the arguments of one cache. What is parsed from them grows in proportion."""
FILE_BYTES_MAX = 16 << 20
"""The limit for a cache whose arguments are whole files, such as bundles of certificates."""
_caches: WeakSet[Any] = WeakSet()


def clear_sized_caches() -> None:
    """Empty all such caches of this process, which otherwise keep the texts of deleted objects until they are full."""
    for cached in list(_caches):
        cached.cache_clear()


def sized_cache[F: Callable[..., Any]](entries: int, bytes_max: int = TEXT_BYTES_MAX) -> Callable[[F], F]:
    """Like `functools.lru_cache`, but the cache is emptied whenever it has taken in `bytes_max` of arguments.

    Only a miss is measured, so a hit costs no more than with `lru_cache`.
    """

    def decorate(function: F) -> F:
        taken = 0

        @functools.lru_cache(entries)
        @functools.wraps(function)
        def cached(*args: Any, **kwargs: Any) -> Any:
            nonlocal taken
            result = function(*args, **kwargs)
            size = _text_size((*args, *kwargs.values()))
            if taken + size > bytes_max:
                cached.cache_clear()
                taken = 0
            taken += size
            return result

        _caches.add(cached)
        return cast('F', cached)

    return decorate


def _text_size(value: object) -> int:
    """The total length of the strings and bytes in a hashable value."""
    if isinstance(value, str | bytes):
        return len(value)
    if isinstance(value, tuple | frozenset):
        return sum(map(_text_size, value))
    if dataclasses.is_dataclass(value):
        return sum(_text_size(getattr(value, field.name)) for field in dataclasses.fields(value))
    return 0
