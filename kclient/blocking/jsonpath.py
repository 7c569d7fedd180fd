r"""kubectl's JSONPath templates: text, `{PATH}`, `{"\n"}` and `{range PATH}…{end}`.

`kcore.meta.jsonpath` has the paths. Source: kubernetes.io/docs/reference/kubectl/jsonpath.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any

from kclient.blocking.errors import CommandError
from kcore.gojson import with_go_escapes
from kcore.meta.jsonpath import QUOTED_PATTERN, JsonPath, NoSuchIndex, PathError, unquote

NODES_MAX = 1_000
"""Most expressions in one template."""
_PART = re.compile(rf"""(?P<text>[^{{]++)|\{{(?P<action>(?:{QUOTED_PATTERN}|[^}}'"])*+)\}}""")


@dataclass(slots=True)
class Loop:
    """A `{range PATH}…{end}` block of a template."""

    path: JsonPath
    body: list[Loop | JsonPath | str] = field(default_factory=list)


def compact_json(value: Any) -> str:
    """JSON as Go writes a map."""
    return with_go_escapes(json.dumps(value, sort_keys=True, separators=(',', ':'), ensure_ascii=False))


def relaxed(path: str) -> str:
    """Normalise a path that is written as `a.b`, `.a.b` or `{.a.b}`."""
    path = path.strip('{}')
    return path if path.startswith(('.', '[', '$', '@')) else f'.{path}'


def _words(values: list[Any]) -> str:
    return ' '.join(value if isinstance(value, str) else compact_json(value) for value in values)


def render(template: str, obj: Any, show: Callable[[list[Any]], str] = _words) -> str:
    """Render a template. Raises CommandError, also for an index out of range.

    show: formats what one path finds, and each text.
    """
    try:
        return ''.join(_run(_template(template), obj, show))
    except NoSuchIndex as e:
        raise CommandError(f'error executing jsonpath: {e}') from None


def find(path: str, obj: Any) -> list[Any]:
    """All values at a path; a missing field or index gives none. Raises CommandError for a wrong path."""
    try:
        return _path(path).find(obj, tolerant=True)
    except NoSuchIndex:
        return []


@lru_cache(maxsize=64)
def _path(text: str) -> JsonPath:
    try:
        return JsonPath(relaxed(text.strip()))
    except PathError as e:
        raise CommandError(f'error parsing jsonpath {text}, {e}') from None


def _template(text: str) -> list[Loop | JsonPath | str]:
    """Parse a template. Its end also ends its open ranges."""
    bodies: list[list[Loop | JsonPath | str]] = [[]]
    at = count = 0
    while at < len(text):
        part = _PART.match(text, at)
        if part is None:
            raise CommandError(f'error parsing jsonpath {text}, unclosed action')
        at = part.end()
        count = count + (part['text'] is None)
        action = (part['action'] or '').strip()
        if count > NODES_MAX:
            raise CommandError(f'error parsing jsonpath: more than {NODES_MAX} expressions')
        if part['text'] or re.fullmatch(QUOTED_PATTERN, action):
            bodies[-1].append(part['text'] or unquote(action))
        elif re.match(r'range\b', action):
            loop = Loop(_path(action.removeprefix('range')))
            bodies[-1].append(loop)
            bodies.append(loop.body)
        elif action != 'end':
            bodies[-1].append(_path(action))
        elif len(bodies) > 1:
            bodies.pop()
        else:
            raise CommandError('error parsing jsonpath: not in range, nothing to end')
    return bodies[0]


def _run(body: Iterable[Loop | JsonPath | str], here: Any, show: Callable[[list[Any]], str]) -> Iterator[str]:
    for node in body:
        if isinstance(node, str):
            yield show([node])
        elif isinstance(node, Loop):
            for item in node.path.find(here, tolerant=True):
                yield from _run(node.body, item, show)
        else:
            yield show(node.find(here, tolerant=True))
