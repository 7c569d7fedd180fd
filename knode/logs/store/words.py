"""The word list of a block, with which a search skips the block without decompressing its text. Pure.

A word is reduced to its letters from g to z, in lower case. Numbers, times and hexadecimal ids disappear, so most
lines of a program become equal and the list is short and quick to build. The reduction works byte by byte: if a text
contains a phrase, its list contains each reduced word of the phrase as a substring. A match is never missed.
"""

import io
import re
from collections.abc import Callable, Iterable

from kcore.logql.fields import plain
from kcore.logql.pipeline import LineFilter

_SEPARATORS = b' \t,/'
_LETTERS = b'ghijklmnopqrstuvwxyz'
_TABLE = bytes.maketrans(_SEPARATORS, b' ' * len(_SEPARATORS)).lower()
_DELETED = bytes(set(range(256)) - set(_LETTERS + _LETTERS.upper() + _SEPARATORS + b'\n'))
_PHRASES = re.compile(r'(?:\(\?i\))?((?:[\w |.,:;=/"\'@#%&<>!~-]|(?<=\.)[*+]|\\[^\w|])*)', re.ASCII)
"""A regular expression of only literal text, wildcards and alternatives."""
_PLAIN = b'!'
"""The prefix of a word list that was built from text without colour codes.

A stored list without it could hide a match, and is not used.
"""
_FOLDED = ('\N{KELVIN SIGN}'.encode(), '\N{LATIN SMALL LETTER LONG S}'.encode())
"""The non-ASCII letters that `(?i)k` and `(?i)s` match."""


def word_list(text: bytes) -> bytes | None:
    """Build the word list of a block's text; None if the text has no useful list."""
    if not text.isascii() and any(letter in text for letter in _FOLDED):
        return None
    lines = set(io.BytesIO(plain(text).translate(_TABLE, _DELETED)))
    words = b' '.join(set(b' '.join(lines).split()))
    return _PLAIN + words if len(words) * 16 <= len(text) else None


def word_test(filters: Iterable[LineFilter]) -> Callable[[bytes], bool]:
    """Build a test for a block's word list. If the test fails, no line of the block passes all filters."""
    needs = [[phrase.encode().translate(_TABLE, _DELETED).split() for phrase in _phrases(f)] for f in filters]

    def test(words: bytes) -> bool:
        return all(any(all(word in words for word in phrase) for phrase in choice) for choice in needs)

    return lambda words: not words.startswith(_PLAIN) or test(words)


def _phrases(line_filter: LineFilter) -> Iterable[str]:
    """The filter's alternative phrases. A matching line has all words of one of them."""
    for text in line_filter.texts:
        if not line_filter.is_regex:
            yield text
        elif simple := _PHRASES.fullmatch(text):
            yield from simple[1].replace('.', ' ').split('|')
        else:
            yield ''
