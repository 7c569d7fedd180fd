"""Protobuf out: the bytes that Go writes for an object. The reverse of `kapi.schemas.protobuf`.

Go writes fields by ascending number and maps by sorted key. It leaves out nil pointers and nil bytes, and writes all
other fields, also when they are zero. Each message is compiled once into a list of writers.
"""

from __future__ import annotations

import base64
import re
import struct
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import cache, lru_cache
from typing import Any

import orjson

from kapi.schemas.builtin import JSON_SCHEMA, Definitions, definitions
from kapi.schemas.protobuf import MAGIC
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.objects import Obj
from kcore.meta.times import parse_duration, parse_time
from kcore.protobuf import BYTES, FIXED64, VARINT, varint

Writer = Callable[[Any], bytes]
META = 'io.k8s.apimachinery.pkg.apis.meta.v1.'
ENVELOPE_END = b'\x1a\x00\x22\x00'
"""An empty content encoding and content type."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)
_ESCAPED = re.compile(rb'[<>&]|\xe2\x80[\xa8\xa9]')
_ZEROS: dict[str, Any] = {'s': '', 'v': 0, 'b': False, 'd': 0.0, 'Q': '0', 'I': 0, 'D': '0s', 'y': '', 'L': ()}


def can_encode(api_version: str, kind: str, gates: Gates) -> bool:
    return bool(_name(definitions(gates), api_version, kind))


def encode(obj: Obj, gates: Gates = DEFAULT) -> bytes:
    """Encode an object with its envelope. Its kind must pass `can_encode`."""
    return enveloped(obj['apiVersion'], obj['kind'], message(obj, gates))


def message(obj: Obj, gates: Gates = DEFAULT) -> bytes:
    """Encode an object without the envelope."""
    known = definitions(gates)
    return _message(known, _name(known, obj['apiVersion'], obj['kind']), obj)


def enveloped(api_version: str, kind: str, raw: bytes) -> bytes:
    return b''.join((envelope_start(api_version, kind, len(raw)), raw, ENVELOPE_END))


def envelope_start(api_version: str, kind: str, size: int) -> bytes:
    return _type_meta(api_version, kind) + field_start(2, size)


def list_meta(meta: Obj, gates: Gates) -> bytes:
    return _message(definitions(gates), META + 'ListMeta', meta)


def field_start(number: int, size: int) -> bytes:
    """What precedes the bytes of a field with a number below 16."""
    return bytes((number << 3 | BYTES,)) + varint(size)


def watch_frame(kind: str, body: bytes) -> bytes:
    """One length-prefixed event of a protobuf watch. `body` includes its envelope."""
    inner = field_start(1, len(body))
    head = b''.join((b'\x0a', _text(kind), field_start(2, len(inner) + len(body)), inner))
    return b''.join(((len(head) + len(body)).to_bytes(4), head, body))


def _name(known: Definitions, api_version: str, kind: str) -> str:
    if kind == 'PartialObjectMetadata' and api_version.startswith('meta.k8s.io/'):
        return META + kind
    return known.kinds.get(f'{"" if "/" in api_version else "/"}{api_version}/{kind}', '')


@lru_cache(256)
def _type_meta(api_version: str, kind: str) -> bytes:
    return MAGIC + b'\x0a' + _sized(b'\x0a' + _text(api_version) + b'\x12' + _text(kind))


def _message(known: Definitions, name: str, obj: Obj) -> bytes:
    out, get = [], obj.get
    for key, tag, write, absent in _plan(known, name):
        value = get(key) if key else obj
        if value is not None:
            out.append(tag + write(value))
        elif absent:
            out.append(absent)
    return b''.join(out)


@cache
def _plan(known: Definitions, name: str) -> list[tuple[str, bytes, Writer, bytes]]:
    """(JSON name or empty if inlined, tag, writer of the rest, bytes of an absent value) of each field."""
    plan = []
    for number, (key, shape, flags) in sorted(known.messages[name].items()):
        tag = _tag(number, shape)
        if 'm' in flags:
            plan.append((key, b'', _map(known, varint(number << 3 | BYTES), shape), b''))
        elif 'r' in flags:
            plan.append((key, b'', _repeated(known, tag, shape), b''))
        else:
            plan.append(
                (key, tag, _writer(known, shape), b'' if 'p' in flags or shape == 'y' else tag + _zero(known, shape))
            )
    return plan


def _tag(number: int, shape: str) -> bytes:
    return varint(number << 3 | {'v': VARINT, 'b': VARINT, 'd': FIXED64}.get(shape, BYTES))


def _zero(known: Definitions, shape: str) -> bytes:
    if shape[0] == '@':
        return _writer(known, shape)({})
    return _writer(known, shape)(_ZEROS[shape]) if shape in _ZEROS else b'\0'


def _repeated(known: Definitions, tag: bytes, shape: str) -> Writer:
    write = _writer(known, shape)
    return lambda items: b''.join([tag + (_zero(known, shape) if item is None else write(item)) for item in items])


def _map(known: Definitions, tag: bytes, shape: str) -> Writer:
    write, inner = _writer(known, shape), _tag(2, shape)
    return lambda entries: b''.join([
        tag + _sized(b''.join((b'\x0a', _text(key), inner, _zero(known, shape) if value is None else write(value))))
        for key, value in sorted(entries.items())
    ])  # fmt: skip


def _writer(known: Definitions, shape: str) -> Writer:
    """The function that encodes a value of this shape, without its tag."""
    if shape in _WRITERS:
        return _WRITERS[shape]
    match shape:
        case 'A':
            return _schema_or(known, _repeated(known, b'\x12', '@' + JSON_SCHEMA), b'\x0a')
        case 'B':
            return _schema_or(known, lambda allows: b'\x08' + _integer(allows), b'\x08\x01\x12')
        case 'S':
            return _schema_or(known, lambda names: _texts(b'\x12', names), b'\x0a')
    name = shape[1:]
    return lambda obj: _sized(_message(known, name, obj))


def _sized(data: bytes) -> bytes:
    return (len(data).to_bytes() if len(data) < 0x80 else varint(len(data))) + data


def _text(text: str) -> bytes:
    return _sized(text.encode())


def _texts(tag: bytes, texts: list[str]) -> bytes:
    return b''.join([tag + _text(text or '') for text in texts])


def _integer(value: int) -> bytes:
    return varint(int(value) & 0xFFFF_FFFF_FFFF_FFFF)


def _time(text: str, *, micro: bool = False) -> bytes:
    seconds, micros = divmod((parse_time(text) - _EPOCH) // _MICROSECOND, 1_000_000)
    return _sized(b'\x08' + _integer(seconds) + b'\x10' + varint(micros * 1000 if micro else 0))


def _int_or_string(value: int | str) -> bytes:
    if isinstance(value, str):
        return _sized(b'\x08\x01\x10\x00\x1a' + _text(value))
    return _sized(b'\x08\x00\x10' + _integer(value) + b'\x1a\x00')


def _raw(value: Any) -> bytes:
    """Encode raw JSON with Go's escapes, because kubectl compares the bytes of a ControllerRevision with its own."""
    text = _ESCAPED.sub(lambda found: b'\\u%04x' % ord(found[0].decode()), orjson.dumps(value))
    return _sized(b'\x0a' + _sized(text))


def _schema_or(known: Definitions, other: Writer, tag: bytes) -> Writer:
    """A writer for a field that holds a schema, which it writes after `tag`, or a value that `other` writes."""
    return lambda value: _sized(
        tag + _sized(_message(known, JSON_SCHEMA, value)) if isinstance(value, dict) else other(value)
    )


_WRITERS: dict[str, Writer] = {
    's': _text,
    'v': _integer,
    'b': lambda value: b'\1' if value else b'\0',
    'd': struct.Struct('<d').pack,
    'y': lambda text: _sized(base64.b64decode(text)),
    'T': lru_cache(256)(_time),
    'M': lambda text: _time(text, micro=True),
    'D': lambda text: _sized(b'\x08' + _integer(parse_duration(text) // _MICROSECOND * 1000)),
    'Q': lambda value: _sized(b'\x0a' + _text(str(value))),
    'I': _int_or_string,
    'R': _raw,
    'L': lambda texts: _sized(_texts(b'\x0a', texts)),
}
