"""kubectl's JSONPath templates, the part that people use.

`{.items[*].metadata.name}`, `{range .items[*]}{.metadata.name}{"\\n"}{end}`, indexes, slices, `['a.b']`, `a\\.b`,
`..name`, filters `[?(@.type=="Ready")]`, literals in quotes, text outside braces.
Source: kubernetes.io/docs/reference/kubectl/jsonpath.
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import Any

from kctl.errors import CliError

NODES_MAX = 1_000
"""Most expressions in one template."""

_STEP = re.compile(
    r"""(?P<deep>\.\.)?\.?(?:(?P<name>(?:\\.|[\w$@/-])+)|(?P<star>\*)|\[(?P<bracket>(?:'[^']*'|"[^"]*"|[^\]\[]|\[[^\]]*\])*)\])"""
)
_FILTER = re.compile(r'\?\(\s*(?P<left>@[^=!<>]*?)\s*(?:(?P<op>==|!=|<=|>=|<|>)\s*(?P<right>.+?))?\s*\)\Z')
_QUOTED = re.compile('|'.join(f'{quote}[^{quote}]*{quote}' for quote in '"\''))
_SLICE = re.compile(r'(-?\d*):(-?\d*)(?::(-?\d+))?\Z')


@dataclass(slots=True)
class Loop:
    path: str
    body: list[Loop | str | tuple[str]] = field(default_factory=list)
    """The loop's parts: nested loops, literal text, and paths as one-tuples."""


def escaped(text: str) -> str:
    """JSON with the characters escaped that Go escapes for HTML."""
    return re.sub('[<>&\u2028\u2029]', lambda found: f'\\u{ord(found[0]):04x}', text)


def compact(value: Any) -> str:
    """JSON as Go writes a map."""
    return escaped(json.dumps(value, sort_keys=True, separators=(',', ':'), ensure_ascii=False))


def relaxed(path: str) -> str:
    """Normalise a path that is written as `a.b`, `.a.b` or `{.a.b}`."""
    path = path.strip('{}')
    return path if path.startswith(('.', '[')) else f'.{path}'


def _words(values: list[Any]) -> str:
    return ' '.join(value if isinstance(value, str) else '' if value is None else compact(value) for value in values)


def render(template: str, obj: Any, show: Callable[[list[Any]], str] = _words) -> str:
    """Render a template.

    show: formats what one path finds. Raises CliError for a bad template or an index out of range.
    """
    root = Loop('')
    stack = [root]
    for is_text, part in _parts(template):
        if is_text:
            stack[-1].body.append(part)
        elif part.startswith('range'):
            loop = Loop(part[5:].strip())
            stack[-1].body.append(loop)
            stack.append(loop)
        elif part == 'end':
            if len(stack) == 1:
                raise CliError('error parsing jsonpath: not in range, nothing to end')
            stack.pop()
        else:
            stack[-1].body.append((part,))
    if len(stack) > 1:
        raise CliError('error parsing jsonpath: unclosed range, {end} is missing')
    return ''.join(_run(root.body, obj, obj, show))


def _parts(template: str) -> Iterator[tuple[bool, str]]:
    """Split a template into (is literal text, content) pairs: `a{.b}` is the text `a` and the path `.b`."""
    rest, count = template, 0
    while rest:
        count += 1
        if count > NODES_MAX:
            raise CliError(f'error parsing jsonpath: more than {NODES_MAX} expressions')
        before, brace, rest = rest.partition('{')
        if before:
            yield True, before
        if not brace:
            return
        inside, rest = _until_brace(rest, template)
        if len(inside) > 1 and inside[0] == inside[-1] and inside[0] in '"\'':
            yield True, _unquote(inside)
        else:
            yield False, inside


def _until_brace(text: str, template: str) -> tuple[str, str]:
    quote = ''
    for i, c in enumerate(text):
        if quote:
            quote = '' if c == quote and text[i - 1] != '\\' else quote
        elif c in '"\'':
            quote = c
        elif c == '}':
            return text[:i].strip(), text[i + 1 :]
    raise CliError(f'error parsing jsonpath {template}, unclosed action')


def _unquote(text: str) -> str:
    try:
        return str(json.loads('"' + text[1:-1].replace('\\"', '"').replace('"', '\\"') + '"'))
    except ValueError:
        return text[1:-1]


def _run(
    body: Iterable[Loop | str | tuple[str]], root: Any, here: Any, show: Callable[[list[Any]], str]
) -> Iterator[str]:
    for node in body:
        if isinstance(node, str):
            yield node
        elif isinstance(node, Loop):
            for item in find(node.path, root, here, bounded=True):
                yield from _run(node.body, root, item, show)
        else:
            yield show(find(node[0], root, here, bounded=True))


def find(path: str, root: Any, here: Any = None, *, bounded: bool = False) -> list[Any]:
    """All values at a path; a missing field yields nothing, and so does a missing index unless `bounded`."""
    text = path.strip()
    values = [root if here is None or text.startswith('$') else here]
    text = text.lstrip('$@')
    at = 0
    while at < len(text):
        if text[at:] == '.':
            break
        step = _STEP.match(text, at)
        if step is None or step.end() == at:
            raise CliError(f'error parsing jsonpath {path}, unrecognized character at {text[at:]!r}')
        at = step.end()
        if step['deep']:
            values = [d for v in values for d in _descendants(v)]
        if (bracket := step['bracket'] or '').strip()[:1] in ('"', "'"):
            names = [name[1:-1] for name in _QUOTED.findall(bracket)]
            values = [found for name in names for v in values for found in _quoted(v, name)]
            continue
        if bounded and re.fullmatch(r'-?\d+', bracket):
            for size in (len(v) for v in values if isinstance(v, list) and not -len(v) <= int(bracket) < len(v)):
                raise CliError(f'error executing jsonpath: array index out of bounds: index {bracket}, length {size}')
        values = [found for v in values for found in _step(v, step, root)]
    return values


def _descendants(value: Any) -> Iterator[Any]:
    yield value
    for child in value.values() if isinstance(value, dict) else value if isinstance(value, list) else ():
        yield from _descendants(child)


def _step(value: Any, step: re.Match[str], root: Any) -> list[Any]:
    if step['name'] is not None:
        return _member(value, re.sub(r'\\(.)', r'\1', step['name']))
    bracket = '*' if step['star'] else step['bracket'].strip()
    if bracket == '*':
        return list(value.values()) if isinstance(value, dict) else list(value) if isinstance(value, list) else []
    if bracket.startswith('?'):
        items = value if isinstance(value, list) else [value]
        return [v for v in items if _holds(bracket, root, v)]
    return _indexed(value, bracket)


def _member(value: Any, name: str) -> list[Any]:
    return [value[name]] if isinstance(value, dict) and name in value else []


def _quoted(value: Any, name: str) -> list[Any]:
    """Look up the member of exactly this name, or else, as kubectl does, a path in which `\\.` is a dot."""
    found = [value]
    for part in re.split(r'(?<!\\)\.', name):
        found = [member for each in found for member in _member(each, part.replace('\\.', '.'))]
    return _member(value, name) or found


def _indexed(value: Any, bracket: str) -> list[Any]:
    if not isinstance(value, list):
        return []
    cut = _SLICE.match(bracket)
    if cut:
        return value[slice(*(int(g) if g else None for g in cut.groups()))]
    try:
        wanted = [int(i) for i in bracket.split(',')]
    except ValueError:
        raise CliError(f'error parsing jsonpath: invalid array index {bracket}') from None
    return [value[i] for i in wanted if -len(value) <= i < len(value)]


def _holds(bracket: str, root: Any, item: Any) -> bool:
    parsed = _FILTER.match(bracket)
    if parsed is None:
        raise CliError(f'error parsing jsonpath: unrecognized filter {bracket}')
    left = find(parsed['left'], root, item)
    if not parsed['op']:
        return bool(left)
    if not left:
        return False
    right_text = parsed['right'].strip()
    if right_text[:1] in ('@', '$'):
        right = (find(right_text, root, item) or [None])[0]
    else:
        try:
            right = json.loads(right_text)
        except ValueError:
            right = right_text.strip('\'"')
    return _compare(left[0], parsed['op'], right)


def _compare(left: Any, op: str, right: Any) -> bool:
    match op:
        case '==':
            return bool(left == right)
        case '!=':
            return bool(left != right)
        case _ if type(left) is not type(right) and not (
            isinstance(left, int | float) and isinstance(right, int | float)
        ):
            return False
        case '<':
            return bool(left < right)
        case '>':
            return bool(left > right)
        case '<=':
            return bool(left <= right)
        case _:
            return bool(left >= right)
