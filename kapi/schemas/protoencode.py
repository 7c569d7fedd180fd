"""Encodes objects as the protobuf bytes that Go writes. It is the reverse of `kapi.schemas.protobuf`.

Go writes fields by ascending number and maps by sorted key. It leaves out nil pointers and nil bytes, and writes all
other fields, also when they are zero. An object has few of its message's fields, so the encoder starts from the bytes
of an empty object and visits only the fields that are there.
"""

import base64
import struct
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from functools import cache, cached_property, lru_cache
from typing import Any

import orjson

from kapi.schemas.builtin import JSON_SCHEMA, Definitions, builtin_definitions
from kapi.schemas.protobuf import MAGIC, wire_of
from kcore.features.gates import DEFAULT, Gates
from kcore.gojson import with_go_escapes
from kcore.meta.objects import Obj
from kcore.meta.times import parse_duration, parse_time
from kcore.protobuf import BYTES, varint

Writer = Callable[[Any], bytes]
"""Encodes a value, without its tag and its length."""
META = 'io.k8s.apimachinery.pkg.apis.meta.v1.'
ENVELOPE_END = b'\x1a\x00\x22\x00'
"""The last bytes of a protobuf envelope: an empty content encoding and an empty content type."""
HEADS_KEPT = 256
"""The encoded tag and length of a field are cached for values shorter than this."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_MICROSECOND = timedelta(microseconds=1)
_ZEROS: dict[str, Any] = {'s': '', 'v': 0, 'b': False, 'd': 0.0, 'Q': '0', 'I': 0, 'D': '0s', 'y': '', 'L': ()}


def can_encode(api_version: str, kind: str, gates: Gates) -> bool:
    return bool(_name(builtin_definitions(gates), api_version, kind))


def encode(obj: Obj, gates: Gates = DEFAULT) -> bytes:
    """Encode an object with its envelope. Its kind must pass `can_encode`."""
    return enveloped(obj['apiVersion'], obj['kind'], message(obj, gates))


def message(obj: Obj, gates: Gates = DEFAULT) -> bytes:
    """Encode an object without the envelope."""
    known = builtin_definitions(gates)
    return _struct(known, _name(known, obj['apiVersion'], obj['kind'])).write(obj)


def enveloped(api_version: str, kind: str, raw: bytes) -> bytes:
    return b''.join((envelope_start(api_version, kind, len(raw)), raw, ENVELOPE_END))


def envelope_start(api_version: str, kind: str, size: int) -> bytes:
    return _type_meta(api_version, kind) + field_start(2, size)


def list_meta(meta: Obj, gates: Gates) -> bytes:
    return _struct(builtin_definitions(gates), META + 'ListMeta').write(meta)


@lru_cache(2048)
def field_start(number: int, size: int) -> bytes:
    """The encoded tag and length that precede a string or a nested message."""
    return _heads(number)[size]


def watch_frame(kind: str, body: bytes) -> bytes:
    """One length-prefixed event of a protobuf watch. `body` includes its envelope."""
    inner = field_start(1, len(body))
    head = b''.join((_field(1, kind.encode()), field_start(2, len(inner) + len(body)), inner))
    return b''.join(((len(head) + len(body)).to_bytes(4), head, body))


def _name(known: Definitions, api_version: str, kind: str) -> str:
    if kind == 'PartialObjectMetadata' and api_version.startswith('meta.k8s.io/'):
        return META + kind
    return known.kinds.get(f'{"" if "/" in api_version else "/"}{api_version}/{kind}', '')


@lru_cache(256)
def _type_meta(api_version: str, kind: str) -> bytes:
    return MAGIC + _field(1, _field(1, api_version.encode()) + _field(2, kind.encode()))


class _Heads(dict[int, bytes]):
    """A cache of the tag and length that precede a field's value, by the value's size. Numbers have no length."""

    def __init__(self, tag: bytes, *, is_sized: bool) -> None:
        self._tag = tag
        self._is_sized = is_sized

    def __missing__(self, size: int) -> bytes:
        head = self._tag + varint(size) if self._is_sized else self._tag
        if size < HEADS_KEPT:
            self[size] = head
        return head


_NO_HEADS = _Heads(b'', is_sized=False)
"""An empty field prefix, for lists and maps. Their writers put a tag before each element themselves."""


@cache
def _heads(number: int, wire: int = BYTES) -> _Heads:
    return _Heads(varint(number << 3 | wire), is_sized=wire == BYTES)


_Slot = tuple[int, _Heads, Writer]
"""A field's position in its message, and how it is written."""


class _Struct:
    """The encoder of one message. It is compiled at its first use, because messages refer to each other."""

    def __init__(self, known: Definitions, name: str) -> None:
        self._known = known
        self._name = name

    @cached_property
    def _plan(self) -> tuple[list[bytes], dict[str, _Slot], list[_Slot]]:
        """The bytes of each field when it is absent, the fields by their JSON names, and the inlined fields."""
        known = self._known
        absent = []
        named = {}
        inlined = []
        for at, (number, (key, shape, flags)) in enumerate(sorted(known.messages[self._name].items())):
            heads = _heads(number, wire_of(shape))
            write = _writer(known, shape)
            zero = b''
            if 'm' in flags:
                heads = _NO_HEADS
                write = _map(known, number, shape)
            elif 'r' in flags:
                heads = _NO_HEADS
                write = _repeated(known, number, shape)
            elif 'p' not in flags and shape != 'y':
                zero = _zero(known, shape)
                zero = heads[len(zero)] + zero
            absent.append(zero)
            if key:
                named[key] = at, heads, write
            else:
                inlined.append((at, heads, write))
        return absent, named, inlined

    def write(self, obj: Obj) -> bytes:
        absent, named, inlined = self._plan
        out = absent.copy()
        for key, value in obj.items():
            if value is not None and key in named:
                at, heads, write = named[key]
                data = write(value)
                out[at] = heads[len(data)] + data
        for at, heads, write in inlined:
            data = write(obj)
            out[at] = heads[len(data)] + data
        return b''.join(out)


_struct = cache(_Struct)


def _writer(known: Definitions, shape: str) -> Writer:
    match shape:
        case 'A':
            return _schema_or(known, 1, _repeated(known, 2, '@' + JSON_SCHEMA))
        case 'B':
            return _schema_or(known, 2, lambda allows: b'\x08' + _integer(allows), before=b'\x08\x01')
        case 'S':
            return _schema_or(known, 1, lambda names: _texts(2, names))
    return _WRITERS.get(shape) or _struct(known, shape[1:]).write


def _zero(known: Definitions, shape: str) -> bytes:
    if shape[0] == '@':
        return _writer(known, shape)({})
    return _WRITERS[shape](_ZEROS[shape]) if shape in _ZEROS else b''


def _repeated(known: Definitions, number: int, shape: str) -> Writer:
    heads = _heads(number, wire_of(shape))
    write = _writer(known, shape)

    def write_all(items: list[Any]) -> bytes:
        out: list[bytes] = []
        for item in items:
            data = _zero(known, shape) if item is None else write(item)
            out += heads[len(data)], data
        return b''.join(out)

    return write_all


def _map(known: Definitions, number: int, shape: str) -> Writer:
    heads = _heads(number)
    key_heads = _heads(1)
    value_heads = _heads(2, wire_of(shape))
    write = _writer(known, shape)

    def write_all(entries: dict[str, Any]) -> bytes:
        out: list[bytes] = []
        for key, value in sorted(entries.items()):
            name = key.encode()
            data = _zero(known, shape) if value is None else write(value)
            start = key_heads[len(name)] + name + value_heads[len(data)]
            out += heads[len(start) + len(data)], start, data
        return b''.join(out)

    return write_all


def _field(number: int, data: bytes) -> bytes:
    return _heads(number)[len(data)] + data


def _texts(number: int, texts: list[str]) -> bytes:
    return b''.join([_field(number, (text or '').encode()) for text in texts])


def _integer(value: int) -> bytes:
    return varint(int(value) & 0xFFFF_FFFF_FFFF_FFFF)


def _time(text: str, *, micro: bool = False) -> bytes:
    seconds, micros = divmod((parse_time(text) - _EPOCH) // _MICROSECOND, 1_000_000)
    return b'\x08' + _integer(seconds) + b'\x10' + varint(micros * 1000 if micro else 0)


def _int_or_string(value: int | str) -> bytes:
    if isinstance(value, str):
        return b'\x08\x01\x10\x00' + _field(3, value.encode())
    return b'\x08\x00\x10' + _integer(value) + b'\x1a\x00'


def _raw(value: Any) -> bytes:
    """Encode raw JSON with Go's escapes, because kubectl compares the bytes of a ControllerRevision with its own."""
    return _field(1, with_go_escapes(orjson.dumps(value)))


def _schema_or(known: Definitions, number: int, other: Writer, before: bytes = b'') -> Writer:
    """A writer for a value that is a schema, which becomes the field `number`, or something that `other` writes."""
    write = _struct(known, JSON_SCHEMA).write
    return lambda value: before + _field(number, write(value)) if isinstance(value, dict) else other(value)


_WRITERS: dict[str, Writer] = {
    's': str.encode,
    'v': _integer,
    'b': lambda value: b'\1' if value else b'\0',
    'd': struct.Struct('<d').pack,
    'y': base64.b64decode,
    'T': lru_cache(256)(_time),
    'M': lambda text: _time(text, micro=True),
    'D': lambda text: b'\x08' + _integer(parse_duration(text) // _MICROSECOND * 1000),
    'Q': lambda value: _field(1, str(value).encode()),
    'I': _int_or_string,
    'R': _raw,
    'L': lambda texts: _texts(1, texts),
}
