"""Go's templates over JSON values, as Docker's `--format` takes them.

It has fields, variables, pipelines, `if`, `with` and `range`, but no `define`, `block` or `template`.
Source: the documentation of Go's text/template.
"""

import json
import re
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from kclient.blocking.errors import CommandError
from kubeling.text.govalues import FUNCTIONS, MISSING, GoMap, printed

_STRING = r'"(?:[^"\\]|\\.)*"|`[^`]*`'
_ACTION = re.compile(rf'\{{\{{(-\s)?((?:{_STRING}|[^"`])*?)(\s-)?\}}\}}')
_TOKEN = re.compile(rf'{_STRING}|:=|\)[\w.]*|[\w$.-]+|\S')
_CONSTANTS = {'true': True, 'false': False, 'nil': None}
_BLOCKS = ('if', 'with', 'range')
Variables = dict[str, Any]
"""The values of `$name`. The empty name stands for the dot."""


@dataclass(slots=True)
class _Action:
    """What stands between double braces. One with a keyword also has the parts up to its `end`."""

    keyword: str
    declared: list[str]
    pipeline: list[str]
    body: list[str | _Action] = field(default_factory=list)
    otherwise: list[str | _Action] = field(default_factory=list)


def render(template: str, value: object) -> str:
    """Apply a template to a value. Raises CommandError."""
    try:
        parts, end = _parse(deque(_split(template)))
        if end:
            raise ValueError(f'unexpected {end[0]}')
        return ''.join(_run(parts, {'': value, '$': value}))
    except (ValueError, RecursionError) as e:
        raise CommandError(f'template parsing error: {e}') from None


def _split(template: str) -> Iterator[str]:
    """The texts, with the actions between them. A hyphen at the braces removes the blanks outside."""
    rest = template
    while '{{' in rest:
        found = _ACTION.match(rest, rest.index('{{'))
        if found is None:
            raise ValueError('unclosed action')
        text = rest[: found.start()]
        yield text.rstrip() if found[1] else text
        yield found[2]
        rest = rest[found.end() :]
        if found[3]:
            rest = rest.lstrip()
    yield rest


def _parse(pieces: deque[str]) -> tuple[list[str | _Action], list[str]]:
    """Read texts and actions, which alternate. Returns them, and the words of the `else` or `end` that follows."""
    parts: list[str | _Action] = []
    while True:
        parts.append(pieces.popleft())
        if not pieces:
            return parts, []
        action = pieces.popleft()
        words = _TOKEN.findall(action)
        if words[:1] in (['else'], ['end']):
            return parts, words
        if not action.startswith('/*'):
            parts.append(_parse_action(words, pieces))


def _parse_action(words: list[str], pieces: deque[str]) -> _Action:
    keyword = words.pop(0) if words and words[0] in _BLOCKS else ''
    start = words.index(':=') + 1 if ':=' in words else 0
    action = _Action(keyword, words[:start:2], words[start:])
    if not keyword:
        return action
    action.body, end = _parse(pieces)
    if end[:2] == ['else', keyword]:
        action.otherwise = [_parse_action(end[1:], pieces)]
        return action
    if end == ['else']:
        action.otherwise, end = _parse(pieces)
    if end != ['end']:
        raise ValueError(f'{keyword} has no end')
    return action


def _run(parts: list[str | _Action], outer: Variables) -> Iterator[str]:
    variables = dict(outer)
    for part in parts:
        if isinstance(part, str):
            yield part
            continue
        words = deque(part.pipeline)
        value = _pipeline(words, variables)
        if words:
            raise ValueError('unexpected right paren')
        if part.keyword:
            yield from _run_block(part, value, variables)
        elif part.declared:
            variables[part.declared[0]] = value
        else:
            yield printed(value)


def _run_block(block: _Action, value: object, outer: Variables) -> Iterator[str]:
    variables = outer | dict.fromkeys(block.declared, value)
    if not value:
        yield from _run(block.otherwise, variables)
    elif block.keyword == 'if':
        yield from _run(block.body, variables)
    elif block.keyword == 'with':
        yield from _run(block.body, variables | {'': value})
    elif isinstance(value, dict | list):
        for key, item in sorted(value.items()) if isinstance(value, dict) else enumerate(value):
            declared = dict(zip(reversed(block.declared), (item, key), strict=False))
            yield from _run(block.body, variables | declared | {'': item})
    else:
        raise ValueError(f"range can't iterate over {printed(value)}")


def _pipeline(words: deque[str], variables: Variables) -> object:
    """Evaluate the words up to a closing parenthesis or the end."""
    value = _command(words, variables, [])
    while words and words[0] == '|':
        words.popleft()
        value = _command(words, variables, [value])
    return value


def _command(words: deque[str], variables: Variables, piped: list[object]) -> object:
    name = words.popleft() if words and words[0] in FUNCTIONS else ''
    arguments = []
    while words and not words[0].startswith(('|', ')')):
        arguments.append(_operand(words, variables))
    if not name:
        if piped or len(arguments) != 1:
            raise ValueError('a command needs a function or a single value')
        return arguments[0]
    try:
        return FUNCTIONS[name](*arguments, *piped)
    except TypeError, LookupError, AttributeError, OverflowError:
        raise ValueError(f'error calling {name}: wrong arguments {printed([*arguments, *piped])}') from None


def _operand(words: deque[str], variables: Variables) -> object:
    word = words.popleft()
    if word == '(':
        value = _pipeline(words, variables)
        if not words:
            raise ValueError('unclosed left paren')
        return _fields(value, words.popleft()[1:])
    if word.startswith('`'):
        return word[1:-1]
    if re.match(r'"|-?\d', word):
        return json.loads(word, strict=False)
    if word in _CONSTANTS:
        return _CONSTANTS[word]
    name, _, path = word.partition('.')
    if name not in variables:
        raise ValueError(f'{"variable" if name.startswith("$") else "function"} "{name}" not defined')
    return _fields(variables[name], path)


def _fields(value: object, path: str) -> object:
    for name in filter(None, path.split('.')):
        if isinstance(value, dict) and name in value:
            value = value[name]
        elif isinstance(value, GoMap) or value is MISSING:
            value = MISSING
        elif isinstance(value, dict) and name == 'ID' and 'Id' in value:  # Docker takes Go's name and that in JSON
            value = value['Id']
        else:
            raise ValueError(f'map has no entry for key "{name}"')
    return value
