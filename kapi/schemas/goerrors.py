"""What Go's JSON decoder says of a value that does not fit its field.

Source of texts: encoding/json `UnmarshalTypeError`, encoding/base64, package time, and apimachinery.
"""

import re
from dataclasses import replace
from typing import Any

import orjson

from kcore.meta.quantity import QuantityError, parse
from kcore.meta.schema import STRING_SCHEMA, Node

_GO_SCALARS = {'number': 'float64', 'boolean': 'bool', 'bytes': '[]uint8'}
_WORDS = {bool: 'bool', str: 'string', int: 'number', float: 'number', list: 'array'}
_INT32 = replace(STRING_SCHEMA, type='int32')
_BASE64 = re.compile(r'(?:(?:[\r\n]*[A-Za-z0-9+/]){4})*+')
_TIME_PARTS = (
    ('2006', r'\d{4}', ''), ('-', '-', ''), ('01', r'\d\d', 'month'), ('-', '-', ''), ('02', r'\d\d', ''),
    ('T', 'T', ''), ('15', r'\d\d?', 'hour'), (':', ':', ''), ('04', r'\d\d', 'minute'), (':', ':', ''),
    ('05', r'\d\d', 'second'),
)  # fmt: skip
_TIME_RANGES = {'month': range(1, 13), 'hour': range(24), 'minute': range(60), 'second': range(60)}


def go_type(node: Node) -> str:
    """The Go type that a client's author would know: `int32`, `[]v1.Container`, `map[string]string`."""
    if node.type == 'object':
        return '.'.join(node.name.split('.')[-2:])
    return node.go_type or _GO_SCALARS.get(node.type, node.type)


def mismatch(node: Node, value: Any, plain: str, owner: Node) -> str:
    """Go's error for a value of the wrong type.

    `plain` is the path without list indices, as Go prints it, and `owner` is the struct that holds the value.
    """
    where = f'struct field {owner.name.rpartition(".")[2]}.{plain} of type' if plain else 'value of type'
    return unmarshal(value, f'{where} {go_type(node)}', with_digits=node.type in {'int32', 'int64'})


def unmarshal(value: Any, target: str, *, with_digits: bool = False) -> str:
    word = _WORDS.get(type(value), 'object')
    digits = f' {orjson.dumps(value).decode()}' if with_digits and word == 'number' else ''
    return f'json: cannot unmarshal {word}{digits} into Go {target}'


def of_scalar(node: Node, value: Any, plain: str, owner: Node) -> str:
    """Why a scalar field does not take `value`."""
    match node.type:
        case 'quantity':
            try:
                parse(value.strip() if isinstance(value, str) else orjson.dumps(value).decode())
            except QuantityError as error:
                return str(error)
        case 'int-or-string':
            node = _INT32
        case 'time' | 'micro-time' if isinstance(value, str):
            return _of_time(value, micro=node.type == 'micro-time')
        case 'time' | 'micro-time':
            node = STRING_SCHEMA
        case 'bytes' if isinstance(value, list):
            node = replace(_INT32, go_type='uint8')
            value = next(item for item in value if item is not None and (type(item) is not int or not 0 <= item < 256))
        case 'bytes' if isinstance(value, str):
            return f'illegal base64 data at input byte {_bad_byte(value.encode().decode("latin-1"))}'
    return mismatch(node, value, plain, owner)


def _bad_byte(text: str) -> int:
    """The offset at which Go's base64 decoder stops, which lies in the first incomplete group of four letters."""
    whole = _BASE64.match(text)
    assert whole is not None
    letters = 0
    for at in range(whole.end(), len(text)):
        if text[at].isascii() and (text[at].isalnum() or text[at] in '+/'):
            letters += 1
        elif text[at] == '=' and letters >= 2:
            rest = text[at + 1 :].lstrip('\r\n')
            if letters == 2 and not rest.startswith('='):
                return len(text) - len(rest) - 1 if rest else len(text)
            return len(text) - len(rest[3 - letters :].lstrip('\r\n'))
        elif text[at] not in '\r\n':
            return at
    return len(text) - letters


def _of_time(text: str, *, micro: bool) -> str:
    fraction = ('.000000', r'[.,]\d{6}', '') if micro else ('', r'(?:[.,]\d+)?', '')
    parts = (*_TIME_PARTS, fraction, ('Z07:00', r'Z|[+-]\d\d:\d\d', ''))
    layout = ''.join(part[0] for part in parts)
    rest = text
    start = f'parsing time {_quoted(text)}'
    for name, pattern, unit in parts:
        found = re.match(pattern, rest, re.ASCII)
        if found is None:
            return f'{start} as "{layout}": cannot parse {_quoted(rest)} as "{name}"'
        if unit and int(found[0]) not in _TIME_RANGES[unit]:
            return f'{start}: {unit} out of range'
        if name == 'Z07:00' and (found[0][1:3] > '24' or found[0][4:] > '60'):
            return f'{start}: time zone offset {"hour" if found[0][1:3] > "24" else "minute"} out of range'
        rest = rest[found.end() :]
    return f'{start}: extra text: {_quoted(rest)}' if rest else f'{start}: day out of range'


def _quoted(text: str) -> str:
    """Quote a text as Go's package time does, with bytes outside of printable ASCII in hexadecimal."""
    escaped = text.replace('\\', '\\\\').replace('"', '\\"').encode()
    return '"' + ''.join(chr(byte) if 0x20 <= byte < 0x80 else f'\\x{byte:02x}' for byte in escaped) + '"'
