"""Makes a request's body smaller while it still shows a difference."""

from collections.abc import Callable, Iterator
from typing import Any

TRIES = 80
_KEPT = frozenset({'apiVersion', 'kind'})


def shrink(body: Any, differs: Callable[[Any], bool], tries: int = TRIES) -> Any:
    """Remove fields and list entries, the outer ones first. `differs` is called at most `tries` times."""
    queue: list[tuple[Any, ...]] = [()]
    for path in queue:
        for step in _steps(_at(body, path), path):
            tries = tries - 1
            if tries < 0:
                return body
            smaller = _without(body, (*path, step))
            if differs(smaller):
                body = smaller
        queue.extend((*path, step) for step in _steps(_at(body, path), path))
    return body


def _steps(value: Any, path: tuple[Any, ...]) -> Iterator[Any]:
    if isinstance(value, dict):
        yield from (key for key in value if path or key not in _KEPT)
    elif isinstance(value, list):
        yield from reversed(range(len(value)))


def _at(value: Any, path: tuple[Any, ...]) -> Any:
    for step in path:
        value = value[step]
    return value


def _without(value: Any, path: tuple[Any, ...]) -> Any:
    copy = value.copy()
    if len(path) == 1:
        del copy[path[0]]
    else:
        copy[path[0]] = _without(value[path[0]], path[1:])
    return copy
