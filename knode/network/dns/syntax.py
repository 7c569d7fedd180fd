"""The text of a Corefile → its directives. Pure.

Line breaks and braces have the meaning that they have in CoreDNS, so a text that it would refuse or misread is refused.
Source: coredns/caddy, caddyfile/{lexer,parse,dispenser}.go.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field

FOLDED = 'in YAML, only a value after `|` keeps its lines'
"""The remedy for the usual cause of a missing line break."""
_TOKEN = re.compile(r'"(?P<quoted>(?:\\.|[^"\\])*)"|(?P<word>[^\s#]+)\S*|#[^\n]*|(?P<end>\n)', re.DOTALL)
"""A comment that begins inside a word ends with that word."""


class CorefileError(ValueError):
    """A setting that is malformed or not supported. The text goes into an event."""

    def __init__(self, file: str, number: int, why: str) -> None:
        super().__init__(f'{file}, line {number}: {why}')
        self.file = file


@dataclass(slots=True)
class Line:
    """One directive of a Corefile."""

    file: str
    number: int
    words: list[str]
    inner: list[Line] = field(default_factory=list)
    """The directives between the braces that follow this directive."""
    has_closing_brace: bool = False
    """Whether the block around this directive ends on its line. Most plugins take that brace for an argument."""

    def error(self, why: str) -> CorefileError:
        return CorefileError(self.file, self.number, why)

    def misplaced_brace(self) -> CorefileError:
        return self.error(f'the closing brace after {self.words[0][:80]!r} needs a line of its own; {FOLDED}')


def read(file: str, text: str, *, has_servers: bool = False) -> list[Line]:
    """The directives of a file. has_servers: they are server blocks, and not plugins. Raises CorefileError."""
    top: list[Line] = []
    levels = [top]
    plugins = 2 if has_servers else 1
    line: Line | None = None
    is_head = False  # the last directive has no block yet
    after_plugin = False  # the block of a plugin has ended on this line
    for number, word in _tokens(file, text):
        depth = len(levels)
        if word is None:
            if not (line and depth < plugins and line.words[-1].endswith(',')):  # a comma announces another zone
                line = None
            after_plugin = False
        elif after_plugin:
            raise CorefileError(file, number, f'{word[:80]!r} needs a new line after the closing brace; {FOLDED}')
        elif word == '{':
            if not is_head or depth > plugins or (depth == plugins and line is None):
                raise CorefileError(
                    file, number, "unexpected '{'; it belongs at the end of a zone's or a plugin's line"
                )
            levels.append(levels[-1][-1].inner)
            line = None
            is_head = False
        elif word == '}':
            if depth == 1:
                raise CorefileError(file, number, "unexpected '}'")
            if line and depth == plugins:
                raise line.misplaced_brace()
            if line:
                line.has_closing_brace = True
            levels.pop()
            line = None
            is_head = False
            after_plugin = depth > plugins
        elif line:
            line.words.append(word)
        else:
            line = Line(file, number, [word])
            levels[-1].append(line)
            is_head = True
    if len(levels) > 1:
        raise levels[-2][-1].error('a closing brace is missing')
    return top


def read_hosts(file: str, text: str) -> list[Line]:
    """The entries of a hosts file, which has neither braces nor quotation marks."""
    entries = (Line(file, number, raw.partition('#')[0].split()) for number, raw in enumerate(text.split('\n'), 1))
    return [entry for entry in entries if entry.words]


def _tokens(file: str, text: str) -> Iterator[tuple[int, str | None]]:
    """The words with the numbers of their lines, and None for each line break."""
    number = 1
    for found in _TOKEN.finditer(text.removeprefix('\ufeff').replace('\r', '')):
        if found['end']:
            yield number, None
        elif found['quoted'] is not None:
            yield number, found['quoted'].replace('\\"', '"')
        elif found['word']:
            if found['word'].startswith('"'):
                raise CorefileError(file, number, 'a closing quotation mark is missing')
            yield number, found['word']
        number += found[0].count('\n')
