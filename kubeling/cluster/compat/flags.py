"""The command line of a Go program, and how a stand-in reports what it cannot take of it."""

import re
import sys
from collections.abc import Callable, Sequence

from pydantic_core import ValidationError

from kcore import goflags
from kcore.bad_setting import BadSetting
from kcore.settings import explain
from kubeling.cluster.compat.nearest import Warn


class Flags:
    """The parsed flags of a Go program's command line.

    Each is taken out when it is used, so the unknown ones remain.
    """

    def __init__(self, arguments: Sequence[str]) -> None:
        self.left: dict[str, list[str]] = {}
        words = filter(None, arguments)  # a template of envtest may give an empty argument
        try:
            for _, name, value in goflags.parse(words, lambda _name, word: not re.match(r'-+[a-zA-Z]', word)):
                self.left.setdefault(name.replace('_', '-'), []).append('true' if value is None else value)
        except goflags.NoFlag as e:
            raise BadSetting(str(e)) from None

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
