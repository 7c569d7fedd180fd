"""Regular expressions in Go's syntax: the patterns of definitions, and CEL's `matches`, `find` and `findAll`.

The engine is RE2, whose syntax and semantics Go's package has; only the words of errors differ.
Source: Go regexp/syntax (ErrorCode).
"""

from collections.abc import Iterator
from typing import Any

import re2

from kcore.caches import sized_cache
from kcore.effort import spend

PATTERNS_MAX = 512
"""How many compiled patterns are cached, each with up to 8 MiB of states."""
_STEPS_PER_EFFORT = 128
_GO_WORDS = {
    'bad repetition operator': 'invalid nested repetition operator',
    'invalid named capture group': 'invalid named capture',
    'invalid perl operator': 'invalid or unsupported Perl syntax',
    'invalid repetition size': 'invalid repeat count',
    'missing )': 'missing closing )',
    'missing ]': 'missing closing ]',
    'no argument for repetition operator': 'missing argument to repetition operator',
    'pattern too large - compile failed': 'expression too large',
    'trailing \\': 'trailing backslash at end of expression',
}


class BadPattern(ValueError):
    """The pattern is not a valid regular expression; the text is Go's."""


@sized_cache(PATTERNS_MAX)
def _compiled(pattern: str) -> Any:
    options = re2.Options()
    options.log_errors = False
    try:
        compiled = re2.compile(pattern.encode(), options)
    except re2.error as e:
        code, _, rest = e.args[0].decode(errors='replace').partition(': ')
        shown = f': `{rest}`' if rest else ''
        raise BadPattern(f'error parsing regexp: {_GO_WORDS.get(code, code)}{shown}') from None
    re2.purge()  # the library's own cache would keep the pattern and its states after ours has let it go
    spend(len(pattern) + 2 * compiled.programsize)
    return compiled


def _charged(pattern: str, text: str) -> Any:
    """The compiled pattern. In the worst case each of its instructions looks at each character of the text."""
    compiled = _compiled(pattern)
    spend(8 + compiled.programsize * len(text) // _STEPS_PER_EFFORT)
    return compiled


def check(pattern: str) -> None:
    """Raise BadPattern unless the pattern is a valid regular expression."""
    _compiled(pattern)


def matches(pattern: str, text: str) -> bool:
    """Whether the pattern is found anywhere in the text. Raises BadPattern."""
    return _charged(pattern, text).search(text.encode()) is not None


def find_all(pattern: str, text: str) -> Iterator[str]:
    """What the pattern matches, from left to right. Raises BadPattern."""
    return (found.group().decode() for found in _charged(pattern, text).finditer(text.encode()))
