"""The command line of a Go program, and how a stand-in reports what it cannot take of it."""

from __future__ import annotations

import re
import sys
from collections import deque
from collections.abc import Callable, Sequence

from pydantic import ValidationError

from kcore.config import explain
from kcore.tasks import BadSetting
from kubeling.cluster.compat.nearest import Warn


class Flags:
    """Flags by name. Each is taken out when it is used, so the unknown ones remain."""

    def __init__(self, arguments: Sequence[str]) -> None:
        self.left: dict[str, list[str]] = {}
        words = deque(filter(None, arguments))  # a template of envtest may give an empty argument
        while words:
            word = words.popleft()
            if not word.startswith('-'):
                raise BadSetting(f'{word!r} is no flag')
            name, equals, value = word.lstrip('-').partition('=')
            if not equals:
                value = words.popleft() if words and not re.match(r'-+[a-zA-Z]', words[0]) else 'true'
            self.left.setdefault(name.replace('_', '-'), []).append(value)

    def one(self, name: str, default: str | None = None) -> str:
        """The last value of a flag. Raises BadSetting if it has none and no default."""
        value = self.left.pop(name, [''])[-1] or default
        if value is None:
            raise BadSetting(f'--{name} is required')
        return value

    def each(self, name: str) -> list[str]:
        """The values of a flag that may be repeated, and whose commas belong to the value."""
        return [value for value in self.left.pop(name, ()) if value]

    def many(self, name: str) -> list[str]:
        """The items of a flag that may be repeated and takes a list with commas."""
        return [item.strip() for value in self.each(name) for item in value.split(',') if item.strip()]

    def addresses(self, name: str) -> list[str]:
        """`HOST:PORT` of each URL in a flag; at least one. Raises BadSetting."""
        urls = self.many(name)
        if not urls:
            raise BadSetting(f'--{name} is required')
        found = [url.removeprefix('http://').removesuffix('/') for url in urls]
        if not all(re.fullmatch(r'[^/]+:\d+', address) for address in found):
            raise BadSetting(f'--{name} must be http://HOST:PORT')
        return found

    def warn_of_rest(self, harmless: Sequence[str], warn: Warn) -> None:
        for name in self.left:
            if name not in harmless:
                warn(f'--{name} is ignored')


def run(name: str, main: Callable[[Flags, Warn], int], arguments: Sequence[str]) -> int:
    """Run a stand-in, and return its exit code: 2 for flags that it cannot use."""

    def say(text: str) -> None:
        print(f'{name} (Kubeling): {text}', file=sys.stderr, flush=True)

    try:
        return main(Flags(arguments), say)
    except ValidationError as e:
        say('; '.join(explain(e)))
    except (BadSetting, OSError) as e:
        say(str(e))
    return 2
