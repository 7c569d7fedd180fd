"""YAML as Kubernetes' tools read and write it.

Go's library and PyYAML are two grammars of one format: `12:30:45` is text there and 45045 here, `1e3` a number there
and text here. What one tool writes without quotes must mean the same to the other. JSON is read by JSON's own rules,
since YAML knows no pairs of surrogates. Source: sigs.k8s.io/yaml, goyaml.v2 (resolve.go, encode.go).
"""

import base64
import codecs
import json
import math
import re
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from itertools import chain
from operator import itemgetter
from types import SimpleNamespace
from typing import Any

import yaml

from kcore import textfile, yamltree

SETTINGS_BYTES_MAX = 1 << 20
TAG = 'tag:yaml.org,2002:'
TEXT = f'{TAG}str'
_WORDS: dict[str, tuple[str, Any]] = {
    **{w: (f'{TAG}bool', True) for t in ('yes', 'true', 'on') for w in (t, t.title(), t.upper())},
    **{w: (f'{TAG}bool', False) for t in ('no', 'false', 'off') for w in (t, t.title(), t.upper())},
    **{w: (f'{TAG}bool', w in 'yY') for w in 'yYnN'},
    **dict.fromkeys(('', '~', 'null', 'Null', 'NULL'), (f'{TAG}null', None)),
    '<<': (f'{TAG}merge', '<<'),
}
"""The tags and values of the plain scalars that are special words. Infinity and NaN are left out: JSON has neither."""
_TYPES = {f'{TAG}{name}' for name in ('binary', 'bool', 'float', 'int', 'merge', 'null')}
"""The tags that give a scalar a type. Go takes a scalar with any other tag for text."""
_NOT_NUMBERS = dict.fromkeys(('.nan', '.NaN', '.NAN'), 'NaN') | {
    f'{sign}.{word}': f'{sign or "+"}Inf' for sign in ('', '+', '-') for word in ('inf', 'Inf', 'INF')
}
_WHOLE = re.compile(r'[-+]?(?:0[bB][01]+|0[oO]?[0-7]+|0[xX][0-9a-fA-F]+|0|[1-9][0-9]*)')
_FLOAT = re.compile(r'[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]+)?')
_QUOTED = re.compile(
    r'[-+]?[0-9][0-9_]*(?::[0-5]?[0-9])+(?:\.[0-9_]*)?|[-+]?\.(?:inf|Inf|INF|nan|NaN|NAN)'
    r'|=|[-+]?0x[0-9a-fA-F_]+'
    r'|[0-9]{4}-[0-9]{1,2}-[0-9]{1,2}(?:(?:[Tt]| +)[0-9:.]+(?:[Zz]|[-+][0-9:]+)?)?'
)
"""Text that must be quoted because other readers would convert it: base 60, infinity, `=`, long hexadecimals, dates."""
_SPACE = re.compile(r'\s*')
_NUMBER_BEGINS = frozenset('+-.0123456789')
_WORD_BEGINS = frozenset(word[:1] for word in _WORDS)
_BASES = {'b': 2, 'o': 8, 'x': 16}
_INTEGERS = range(-(2**63), 2**64)
"""The range of Go's integers. Go reads a decimal outside it as a float, and a hexadecimal as text.

It reads a float that overflows as text too.
"""
_DIGITS_MAX = 100
"""The longest text that is parsed as an integer."""
_EMITTER: Any = yaml.CSafeDumper
_PIECE_EVENTS = 2_000
_BLOCK_DEPTH_MAX = 64
"""Text of several lines is a block down to this depth. Each line is indented, so a deeper one is quoted instead."""
_MAP_START = yaml.MappingStartEvent(None, None, True, flow_style=False)
_MAP_END = yaml.MappingEndEvent()
_LIST_START = yaml.SequenceStartEvent(None, None, True, flow_style=False)
_LIST_END = yaml.SequenceEndEvent()


def number(text: str) -> int | float | None:
    """The number that a plain scalar stands for; None: it is text."""
    if text[:1] not in _NUMBER_BEGINS:
        return None
    plain = text if text[0] == '.' else text.replace('_', '')
    if len(plain) <= _DIGITS_MAX and _WHOLE.fullmatch(plain):
        digits = plain.lstrip('+-')
        value = int(digits, _BASES.get(digits[1:2].lower(), 8) if digits[0] == '0' and len(digits) > 1 else 10)
        value = -value if plain[0] == '-' else value
        if value in _INTEGERS:
            return value
    if _FLOAT.fullmatch(plain):
        real = float(plain)
        if math.isfinite(real):
            return int(real) if real.is_integer() and int(real) in _INTEGERS else real
    return None


def tag_of(text: str) -> str:
    """The YAML tag of a plain scalar."""
    if text[:1] in _WORD_BEGINS and text in _WORDS:
        return _WORDS[text][0]
    value = number(text)
    if value is None:
        return TEXT
    return f'{TAG}int' if isinstance(value, int) else f'{TAG}float'


def scalar(tag: str, text: str) -> Any:
    """The value of a scalar with this tag. Raises ValueError."""
    kind = tag.removeprefix(TAG)
    if kind in {'str', 'timestamp', 'merge'}:
        return text
    if kind == 'binary':
        return base64.b64decode(text).decode(errors='replace')
    if kind in {'int', 'float'}:
        value = number(text)
        if value is not None:
            return value
    if text in _WORDS and _WORDS[text][0] == tag:
        return _WORDS[text][1]
    raise ValueError(f'cannot make {tag} of {text[:100]!r}')


def value_of(event: yaml.ScalarEvent) -> Any:
    """The value of a scalar for a `yamltree.Reader`. Raises yamltree.Refused."""
    text: str = event.value
    tag = event.tag or '!'
    if tag == '!' and event.implicit[0]:
        if text in _NOT_NUMBERS:
            problem = f'{text} is no number of JSON; put it in quotes'
            raise yamltree.Refused(problem, event, in_go=f'json: unsupported value: {_NOT_NUMBERS[text]}')
        tag = tag_of(text)
    if tag not in _TYPES:
        return text
    if tag == f'{TAG}merge':
        return yamltree.MERGE
    try:
        return scalar(tag, text)
    except ValueError as e:
        raise yamltree.Refused(str(e), event) from None


def _text_of(event: yaml.ScalarEvent) -> Any:
    """As `value_of`, but a number or a boolean stays the text that was written."""
    if event.tag is None and tag_of(event.value) not in (f'{TAG}null', f'{TAG}merge'):
        return event.value
    return value_of(event)


def _documents(reader: yamltree.Reader, text: bytes | str) -> Iterator[yamltree.Document]:
    """Read the YAML documents of a text. A syntax error also names stray characters from an editor or a web page."""
    try:
        yield from reader.documents(text)
    except yaml.scanner.ScannerError as e:
        decoded = text.decode(errors='replace') if isinstance(text, bytes) else text
        number = e.problem_mark.line if e.problem_mark else 0
        line = ''.join(decoded.split('\n')[number : number + 1]).lstrip(' ')
        if line.startswith('\t'):
            e.problem = f'{e.problem}; indent with spaces'
        elif line.startswith('```'):
            e.problem = f'{e.problem}; remove the fence of Markdown'
        elif ':\xa0' in decoded:
            e.problem = f'{e.problem}; a colon is followed by a no-break space'
        raise


def load_all(text: bytes | str) -> Iterator[Any]:
    """The documents of a stream, JSON or YAML, as kubectl reads them: the last of repeated keys counts.

    Raises one of ERRORS.
    """
    documents = _json(text, _JSON)
    if documents is not None:
        yield from documents
        return
    for document in _documents(yamltree.Reader(value_of), text):
        yield document.value


def load(text: bytes | str) -> Any:
    """The first document; None where there is none. Raises as `load_all`."""
    return next(load_all(text), None)


def load_settings(
    text: bytes | str, *, as_text: bool = False, on_second_document: Callable[[], None] | None = None
) -> Any:
    """The one document of a file of settings, or None. Raises one of ERRORS, also if a part of it would be lost.

    as_text: leave numbers and booleans as they are written, so that `1.10` does not become 1.1.
    on_second_document: is called instead of refusing further documents.
    """
    if len(text) > SETTINGS_BYTES_MAX:
        raise ValueError(f'is larger than {SETTINGS_BYTES_MAX >> 20} MiB')
    if not as_text:
        documents = _json(text, _JSON_WITHOUT_REPETITIONS) or []
        if len(documents) == 1:
            return documents[0]
    found = None
    for document in _documents(yamltree.Reader(_text_of if as_text else value_of, merges_override=False), text):
        for repetition in _repetitions(document):
            raise repetition
        if document.value is None:
            continue
        if found is not None and on_second_document:
            on_second_document()
            break
        if found is not None:
            raise yamltree.Refused('a second document begins here, but the file may have only one', document.start)
        found = document.value
    return found


def load_all_strictly(text: bytes | str) -> list[Any]:
    """The documents of a stream, in which no key may be repeated. Raises one of ERRORS."""

    def refuse(repetition: Exception) -> None:
        raise repetition

    return list(load_all_leniently(text, refuse))


def load_all_leniently(
    text: bytes | str, on_repetition: Callable[[Exception], None], *, values_max: int | None = None
) -> Iterator[Any]:
    """As `load_all`, but `on_repetition` gets an error for `complaint` for each repeated key. Raises one of ERRORS.

    values_max: the most values of a document that is not JSON.
    """
    found = _json(text, _JSON_WITHOUT_REPETITIONS)
    if found is not None:
        yield from found
        return
    for document in _documents(yamltree.Reader(value_of, values_max=values_max), text):
        for repetition in _repetitions(document):
            on_repetition(repetition)
        yield document.value


def _repetitions(document: yamltree.Document) -> Iterator[Exception]:
    for key, first_line, event in document.repetitions:
        yield yamltree.Refused(f'key "{key[:100]}" is repeated; line {first_line} has it too', event)


ERRORS = (yaml.YAMLError, ValueError)
"""The exceptions that parsing YAML or JSON can raise."""


def complaint(error: Exception, source: object) -> str:
    """One of ERRORS in one line: `FILE:LINE:COLUMN: problem`, or without a position if the error has none."""
    if isinstance(error, yaml.MarkedYAMLError):
        mark = error.problem_mark or error.context_mark
        position = f':{mark.line + 1}:{mark.column + 1}' if mark else ''
        return f'{source}{position}: {error.problem or error.context}'
    if isinstance(error, yaml.reader.ReaderError):
        is_encoding = error.character == 0 or 'control characters' not in error.reason
        return f'{source}: {error.reason} at byte {error.position}' + (f'; {textfile.ADVICE}' if is_encoding else '')
    if isinstance(error, UnicodeDecodeError):
        return str(textfile.NotUtf8(source, error.start))
    return f'{source}: {" ".join(str(error).split())}'


def _json_number(text: str) -> int | float:
    """A number as it is after a round trip through Go, which writes 80.0 as 80."""
    value = number(text)
    if value is None:
        raise ValueError(f'{text[:100]} is no number')
    return value


def _without_repetitions(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    found = dict(pairs)
    if len(found) < len(pairs):
        raise ValueError('a key is repeated')
    return found


_decoder = partial(json.JSONDecoder, parse_int=_json_number, parse_float=_json_number, parse_constant=_json_number)
_JSON = _decoder()
_JSON_WITHOUT_REPETITIONS = _decoder(object_pairs_hook=_without_repetitions)


def _json(text: bytes | str, decoder: json.JSONDecoder) -> list[Any] | None:
    """Parse a stream of JSON objects.

    Returns None for other or too deeply nested text, so that the YAML parser can try.
    """
    if isinstance(text, bytes):
        if text.removeprefix(codecs.BOM_UTF8).lstrip()[:1] != b'{':
            return None
        text = text.decode('utf-8-sig')
    elif text.lstrip()[:1] != '{':
        return None
    documents = []
    at = 0
    try:
        while (space := _SPACE.match(text, at)) and space.end() < len(text):
            value, at = decoder.raw_decode(text, space.end())
            documents.append(value)
    except ValueError, RecursionError:
        return None
    may_be_too_deep = text.count('{') + text.count('[') >= yamltree.DEPTH_MAX
    return None if may_be_too_deep and _is_too_deep(documents) else documents


def _is_too_deep(documents: list[Any]) -> bool:
    level = documents
    for _ in range(yamltree.DEPTH_MAX):
        level = [inner for outer in level for inner in _contents(outer) if isinstance(inner, dict | list)]
        if not level:
            return False
    return True


def _contents(value: Any) -> Iterable[Any]:
    if isinstance(value, dict):
        return value.values()
    return value if isinstance(value, list) else ()


def dump(value: Any, *, sort_keys: bool = True) -> str:
    """One document in block style, without anchors. Raises TypeError for a value that JSON lacks."""
    return ''.join(dump_in_pieces(value, sort_keys=sort_keys))


def dump_in_pieces(value: Any, *, sort_keys: bool = True) -> Iterator[str]:
    """The text of `dump`, in pieces that each take a few milliseconds."""
    written: list[str] = []
    emit = _EMITTER(SimpleNamespace(write=written.append, encoding=None), allow_unicode=True, width=1_000_000).emit
    emit(yaml.StreamStartEvent())
    emit(yaml.DocumentStartEvent(explicit=False))
    for count, event in enumerate(_events_of(value, sort_keys), 1):
        emit(event)
        if not count % _PIECE_EVENTS:
            yield ''.join(written)
            written.clear()
    emit(yaml.DocumentEndEvent(explicit=False))
    yield ''.join(written)


def _events_of(value: Any, sort_keys: bool) -> Iterator[yaml.Event]:
    texts: dict[str, yaml.Event] = {}
    unfinished: list[tuple[Iterator[Any], yaml.Event | None]] = [(iter((value,)), None)]
    while unfinished:
        items, end = unfinished[-1]
        for item in items:
            if isinstance(item, str):
                if len(unfinished) > _BLOCK_DEPTH_MAX:
                    yield _text_event(item, of_lines='"')
                else:
                    yield texts.get(item) or texts.setdefault(item, _text_event(item, of_lines='|'))
            elif isinstance(item, dict):
                yield _MAP_START
                pairs = sorted(item.items(), key=itemgetter(0)) if sort_keys else item.items()
                unfinished.append((chain.from_iterable(pairs), _MAP_END))
                break
            elif isinstance(item, list | tuple):
                yield _LIST_START
                unfinished.append((iter(item), _LIST_END))
                break
            else:
                yield yaml.ScalarEvent(None, None, (True, True), _plain(item))
        else:
            unfinished.pop()
            if end:
                yield end


def _text_event(text: str, *, of_lines: str) -> yaml.Event:
    """A string as Go writes it: in double quotes if it would be read as another type. of_lines: the style for lines."""
    style = None
    if '\n' in text:
        style = of_lines
    elif tag_of(text) != TEXT or _QUOTED.fullmatch(text):
        style = '"'
    return yaml.ScalarEvent(None, None, (True, True), str(text), style=style)


def _plain(value: Any) -> str:
    if value is None or isinstance(value, bool):
        return json.dumps(value)
    if isinstance(value, int) or (isinstance(value, float) and value.is_integer() and int(value) in _INTEGERS):
        return str(int(value))
    if isinstance(value, float):
        return repr(value)
    raise TypeError(f'YAML cannot have a value of type {type(value).__name__}')
