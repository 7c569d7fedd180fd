"""Parses a Dockerfile into instructions. Their variables and quotes are left to `words`.

Source: BuildKit's Dockerfile reference, and its frontend/dockerfile/parser and instructions.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from kcore import textfile
from kubeling.build.errors import BuildError, errors_at_line

BYTES_MAX = 1 << 20
_FILE_FLAGS = ('chown', 'chmod', 'link', 'exclude')
FLAGS = {
    'ADD': (*_FILE_FLAGS, 'checksum', 'unpack', 'keep-git-dir'),
    'ARG': (),
    'CMD': (),
    'COPY': (*_FILE_FLAGS, 'from', 'parents'),
    'ENTRYPOINT': (),
    'ENV': (),
    'EXPOSE': (),
    'FROM': ('platform',),
    'HEALTHCHECK': ('interval', 'timeout', 'start-period', 'start-interval', 'retries'),
    'LABEL': (),
    'MAINTAINER': (),
    'ONBUILD': (),
    'RUN': ('mount', 'network', 'security', 'device'),
    'SHELL': (),
    'STOPSIGNAL': (),
    'USER': (),
    'VOLUME': (),
    'WORKDIR': (),
}
"""Every instruction, with its flags."""
SWITCHES = ('link', 'parents', 'unpack', 'keep-git-dir')
REPEATABLE = ('mount', 'exclude', 'device')
COMMENT_HINT = 'A comment needs a line of its own: after an instruction, # is part of its arguments.'
_DIRECTIVE = re.compile(r'\s*#\s*(syntax|escape|check)\s*=\s*(\S.*)', re.IGNORECASE)
_FRONTEND = re.compile(r'(?:.*/)?docker/dockerfile(?:-upstream)?(?:[:@].*)?')
_SHELL_WORD = re.compile(r"""\s*+((?:<<[ \t]*|\\.|'[^']*'|"(?:\\.|[^"\\])*+"|[^\s'"\\])++)""")
_HEREDOC = re.compile(r'\d*<<(-?+)\s*+([^<]+)')
_HALF_CHARACTER = re.compile('[\ud800-\udc7f\udd00-\udfff]')
"""The surrogates that stand for no byte of the file. Only an escape in JSON can make one."""
_STAGE_NAME = re.compile(r'[a-z][a-z0-9_.-]*')

Lines = Iterator[tuple[int, str]]


@dataclass(frozen=True, slots=True)
class Heredoc:
    """A here-document of an instruction."""

    word: str
    """The word by which the instruction refers to the here-document, such as `<<-"EOF"`."""
    name: str
    raw: str

    @property
    def text(self) -> str:
        return re.sub(r'(?m)^\t+', '', self.raw) if '<<-' in self.word else self.raw

    @property
    def expands(self) -> bool:
        return not any(quote in self.word for quote in '\'"')


@dataclass(frozen=True, slots=True)
class Instruction:
    """One instruction of a Dockerfile, before its variables are expanded."""

    name: str
    text: str
    """The instruction on one line, without its here-documents."""
    line: int
    escape: str
    flags: dict[str, list[str]] = field(default_factory=dict)
    arguments: tuple[str, ...] = ()
    """The arguments: for ENV and LABEL names and values in turn, and for a shell command one string."""
    is_json: bool = False
    heredocs: tuple[Heredoc, ...] = ()

    def flag(self, name: str, default: str = '') -> str:
        return self.flags.get(name, [default])[0]

    @property
    def has_stray_comment(self) -> bool:
        """Whether the instruction seems to end with a comment, which then changes its meaning."""
        if self.name in {'ARG', 'MAINTAINER', 'ONBUILD'} or self.is_json:
            return False
        if self.name in {'RUN', 'CMD', 'ENTRYPOINT', 'HEALTHCHECK'} and not self.arguments[-1].startswith('["'):
            return False  # the shell drops it
        return _has_comment(self.text, self.escape)

    def with_heredocs(self, command: str) -> str:
        return command + ''.join(f'\n{heredoc.raw}{heredoc.name}' for heredoc in self.heredocs)


def decode(data: bytes, source: str = 'the file') -> str:
    """The text of a file as an editor saves it: with or without a byte order mark, with either line ending.

    As in Docker, a comment or a command may have bytes that are not UTF-8. Raises BuildError.
    """
    if len(data) > BYTES_MAX:
        raise BuildError(f'the file has more than {BYTES_MAX} bytes')
    try:
        return textfile.decode(data, source, 'surrogateescape').replace('\r\n', '\n')
    except textfile.NotUtf8 as e:
        raise BuildError(str(e)) from None


def parse(text: str) -> list[Instruction]:
    """Parse the text of a Dockerfile. Raises BuildError."""
    if '\0' in text:
        raise BuildError('the file has a NUL byte', text.count('\n', 0, text.index('\0')) + 1)
    lines = text.split('\n')
    escape = _escape(lines)
    numbered = enumerate(lines, 1)
    found = []
    for number, line in numbered:
        if not _is_blank(line):
            with errors_at_line(number):
                instruction = _explained(_joined(line, numbered, escape).strip(), number, escape)
                found.append(replace(instruction, heredocs=tuple(_heredocs(instruction, numbered))))
    return found


def _escape(lines: list[str]) -> str:
    """Check the parser directives, and return the escape character."""
    directives: dict[str, str] = {}
    for number, line in enumerate(lines, 1):
        found = _DIRECTIVE.fullmatch(line)
        if not found:
            break
        name = found[1].lower()
        value = found[2].strip()
        if name in directives:
            raise BuildError(f'the directive {name} is given twice', number)
        if name == 'escape' and value not in {'\\', '`'}:
            raise BuildError('the escape character must be \\ or `', number)
        if name == 'syntax' and not _FRONTEND.fullmatch(value.split()[0]):
            raise BuildError(f'the syntax {value} is not supported, only that of docker/dockerfile', number)
        directives[name] = value
    return directives.get('escape', '\\')


def _is_blank(line: str) -> bool:
    return line.lstrip()[:1] in {'', '#'}


def _joined(line: str, following: Lines, escape: str) -> str:
    """Join a line with its continuation lines. Comments and empty lines between them are dropped."""
    parts = []
    while True:
        stripped = line.rstrip(' \t\r')
        if not stripped.endswith(escape) or stripped.endswith(escape * 2):
            break
        parts.append(stripped[:-1])
        line = next((text for _, text in following if not _is_blank(text)), '')
    return ''.join(parts) + line


def _first_word(text: str) -> tuple[str, str]:
    word, rest = [*text.split(None, 1), '', ''][:2]
    return word, rest


def _has_comment(text: str, escape: str) -> bool:
    return '#' in text and any(word[0].startswith('#') for word in _words(text, escape))


def _explained(text: str, line: int, escape: str) -> Instruction:
    """Parse an instruction. If that fails and it ends with a comment, the error says so."""
    try:
        return _instruction(text, line, escape)
    except BuildError as e:
        if _has_comment(text, escape):
            raise BuildError(f'{e}\n{COMMENT_HINT}') from None
        raise


def _instruction(text: str, line: int, escape: str) -> Instruction:
    word, rest = _first_word(text)
    name = word.upper()
    if name not in FLAGS:
        raise BuildError(f'unknown instruction: {word[:80]}')
    flags: dict[str, list[str]] = {}
    start = 0
    for found in _words(rest, escape) if rest.startswith('--') else ():
        if not found[0].startswith('--'):
            break
        start = found.end()
        if found[0] == '--':
            break
        _add_flag(flags, name, _unquoted(found[0], escape))
    rest = rest[start:].strip()
    if not rest and name not in {'CMD', 'ENTRYPOINT'}:
        raise BuildError(f'{name} needs an argument')
    arguments, is_json = _arguments(name, rest, escape)
    return Instruction(name, text, line, escape, flags, tuple(arguments), is_json)


def _words(text: str, escape: str) -> Iterator[re.Match[str]]:
    """The words between white space, with their quotes and escapes."""
    e = re.escape(escape)
    return re.finditer(rf"""(?:{e}.?|'[^']*'?|"(?:{e}.?|[^"{e}])*+"?|[^\s'"{e}])++""", text)


def _unquoted(word: str, escape: str) -> str:
    parts = []
    quote = ''
    chars = iter(word)
    for char in chars:
        if char == quote or (not quote and char in '\'"'):
            quote = '' if quote else char
        else:
            parts.append(next(chars, '') if char == escape else char)
    return ''.join(parts)


def _add_flag(flags: dict[str, list[str]], instruction: str, word: str) -> None:
    name, equals, value = word[2:].partition('=')
    if name not in FLAGS[instruction]:
        raise BuildError(f'{instruction} has no flag --{name}')
    if name in flags and name not in REPEATABLE:
        raise BuildError(f'--{name} is given twice')
    if name in SWITCHES:
        value = value.lower() if equals else 'true'
        if value not in {'true', 'false'}:
            raise BuildError(f'--{name} must be true or false')
    elif not equals:
        raise BuildError(f'--{name} needs a value, as in --{name}=VALUE')
    flags.setdefault(name, []).append(value)


def _arguments(name: str, rest: str, escape: str) -> tuple[list[str], bool]:
    """The arguments, and whether they are a JSON array."""
    match name:
        case 'ENV' | 'LABEL':
            return _pairs(name, rest, escape), False
        case 'ARG':
            words = [found[0] for found in _words(rest, escape)]
            if any(word.startswith('=') for word in words):
                raise BuildError('ARG needs a name before =')
            return words, False
        case 'FROM':
            return _from(rest.split()), False
        case 'EXPOSE':
            return rest.split(), False
        case 'HEALTHCHECK':
            kind, command = _first_word(rest)
            if (kind.upper(), bool(command)) not in {('NONE', False), ('CMD', True)}:
                raise BuildError('HEALTHCHECK needs NONE, or CMD and a command')
            listed = _json(command)
            return [kind.upper(), *(listed or [command])], listed is not None
        case 'ONBUILD':
            trigger = _first_word(rest)[0].upper()
            if trigger in {'ONBUILD', 'FROM', 'MAINTAINER'}:
                raise BuildError(f'{trigger} is not allowed after ONBUILD')
            return [rest], _instruction(rest, 0, escape).is_json
        case 'ADD' | 'COPY' | 'VOLUME':
            listed = _json(rest)
            words = rest.split() if listed is None else listed
            if len(words) < 2 and name != 'VOLUME':
                raise BuildError(f'{name} needs a source and a destination')
            return words, listed is not None
        case 'RUN' | 'CMD' | 'ENTRYPOINT' | 'SHELL':
            listed = _json(rest)
            if name == 'SHELL' and not listed:
                raise BuildError('SHELL needs a JSON array, as in SHELL ["/bin/bash", "-c"]')
            if name == 'RUN' and listed == []:
                raise BuildError('RUN needs a command')
            return [rest] if listed is None else listed, listed is not None
    return [rest], False


def _pairs(name: str, rest: str, escape: str) -> list[str]:
    words = [found[0] for found in _words(rest, escape)]
    if '=' not in words[0]:
        pair = _first_word(rest)
        if not pair[1]:
            raise BuildError(f'{name} needs a name and a value')
        return list(pair)
    bad = [word for word in words if word.find('=') < 1]
    if bad:
        raise BuildError(f'{bad[0][:80]} is not NAME=VALUE')
    return [part for word in words for part in word.split('=', 1)]


def _from(words: list[str]) -> list[str]:
    """Split the arguments of FROM into the image and the stage's name, which may be empty."""
    if len(words) == 1:
        return [words[0], '']
    if len(words) != 3 or words[1].upper() != 'AS':
        raise BuildError('FROM needs IMAGE or IMAGE AS NAME')
    name = words[2].lower()
    if not _STAGE_NAME.fullmatch(name):
        raise BuildError(f'{words[2]} is no name for a stage: use a letter, then letters, digits, _, . and -')
    return [words[0], name]


def _json(text: str) -> list[str] | None:
    try:
        found = json.loads(text) if text.startswith('[') else None
    except ValueError, RecursionError:
        return None
    if found is None:
        return None
    if not all(isinstance(item, str) for item in found):
        raise BuildError('a JSON array may hold only strings')
    if any('\0' in item for item in found):
        raise BuildError('a string has a NUL character')
    return [_HALF_CHARACTER.sub('\ufffd', item) for item in found]


def _heredocs(instruction: Instruction, following: Lines) -> Iterator[Heredoc]:
    name = _first_word(instruction.arguments[0])[0].upper() if instruction.name == 'ONBUILD' else instruction.name
    if name not in {'ADD', 'COPY', 'RUN'} or instruction.is_json or '<<' not in instruction.text:
        return
    words = []
    end = 0
    while word := _SHELL_WORD.match(instruction.text, end):
        words.append(word[1])
        end = word.end()
    for found in filter(None, map(_HEREDOC.fullmatch, words if end == len(instruction.text) else ())):
        marker = _unquoted(found[2], '\\')
        yield Heredoc(found[0], marker, _lines_until(marker, following, indented=bool(found[1])))


def _lines_until(marker: str, following: Lines, *, indented: bool) -> str:
    """The text of a here-document. indented: tabs may stand before the marker that ends it."""
    lines: list[str] = []
    near_miss = ''
    for number, line in following:
        if (line.lstrip('\t') if indented else line) == marker:
            return ''.join(lines)
        if line.strip() == marker and not near_miss:
            near_miss = f'; line {number} would end it without the white space around {marker}'
        lines.append(f'{line}\n')
    raise BuildError(f'the here-document {marker} has no end{near_miss}')
