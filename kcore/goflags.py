"""The command line of a Go program that takes only flags: `-name`, `--name`, `--name=value` and `--name value`."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple


class Flag(NamedTuple):
    label: str
    """The flag as it was written, with its dashes."""
    name: str
    value: str | None
    """None if the flag stands alone."""


class NoFlag(ValueError):
    """A word is neither a flag nor the value of one."""


def parse(arguments: Iterable[str], takes: Callable[[str, str], bool]) -> Iterator[Flag]:
    """The flags in their order. Raises NoFlag.

    takes: gets the name of a flag without `=` and the next word, and says whether that word is its value.
    """
    words = deque(arguments)
    while words:
        label, equals, value = words.popleft().partition('=')
        if not label.startswith('-'):
            raise NoFlag(f'{label!r} is no flag')
        name = label.lstrip('-')
        if equals:
            yield Flag(label, name, value)
        elif words and takes(name, words[0]):
            yield Flag(label, name, words.popleft())
        else:
            yield Flag(label, name, None)
