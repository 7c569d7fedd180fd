"""`$(VAR)` expansion in command, args and env values.

`$(NAME)` becomes the variable's value, or stays as it is when there is no such variable; `$$` becomes `$`, so that
`$$(NAME)` is the text `$(NAME)`; a `$` before anything else is just a `$`. Source: kubernetes
third_party/forked/golang/expansion/expand.go.
"""

import re
from collections.abc import Iterable, Mapping

from knode.node.errors import ContainerConfigError

CHARS_MAX = 4 * 1024 * 1024
"""Most characters in a container's variables, and in its command.
By default Linux allows 2 MiB for both (execve(2))."""
_REFERENCE = re.compile(r'\$(?:\$|\(([^)]*)\))')


def names(text: str) -> list[str]:
    """The variables that `text` refers to."""
    return [found[1] for found in _REFERENCE.finditer(_split(text)[0]) if found[1] is not None]


def expand_variables(text: str, variables: Mapping[str, str], limit: int = CHARS_MAX) -> str:
    """Expand `$(VAR)` references. Raises ContainerConfigError if the values have more than `limit` characters."""
    inserted = 0

    def replace(found: re.Match[str]) -> str:
        nonlocal inserted
        value = '$' if found[1] is None else variables.get(found[1], found[0])
        inserted += len(value)
        within(inserted, 'the values of $(NAME) references', limit)
        return value

    head, tail = _split(text)
    return _REFERENCE.sub(replace, head) + tail.replace('$$', '$')


def expand_words(words: Iterable[str], variables: Mapping[str, str]) -> list[str]:
    """Expand the words of a command. Raises ContainerConfigError if they are too long together."""
    expanded = []
    size = 0
    for word in words:
        expanded.append(expand_variables(word, variables))
        size += len(expanded[-1])
        within(size, "the container's arguments")
    return expanded


def within(size: int, what: str, limit: int = CHARS_MAX) -> None:
    """Raise ContainerConfigError if `size` exceeds `limit`."""
    if size > limit:
        raise ContainerConfigError(f'{what} are longer than the limit of {limit} characters')


def _split(text: str) -> tuple[str, str]:
    """Split after the last `)`. No reference can end later, and each `$(` there would search the rest of the text."""
    end = text.rfind(')') + 1
    return text[:end], text[end:]
