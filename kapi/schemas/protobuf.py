"""Decodes `application/vnd.kubernetes.protobuf` request bodies into the objects that JSON would have carried.

Clients built on client-go ≥ 0.32 send these for built-in kinds and do not fall back when refused; answers may stay
JSON. The envelope is `k8s\\0` and a `runtime.Unknown{1 typeMeta{1 apiVersion, 2 kind}, 2 raw, 3 encoding, 4 type}`.

The messages are those of `kapi.schemas.builtin`. Go writes every field that is no pointer, so a zero there stands
for "absent". A field that is not in the table is skipped.
"""

import base64
import struct
from datetime import UTC, datetime, timedelta
from functools import cache, lru_cache
from typing import Any, NamedTuple

import orjson

from kapi.schemas import sizes
from kapi.schemas.builtin import JSON_SCHEMA, Definitions, Message, builtin_definitions
from kcore.effort import spend
from kcore.features.gates import DEFAULT, Gates
from kcore.meta.times import format_micro, format_time
from kcore.protobuf import BYTES, FIXED64, VARINT, ProtobufError, by_number, fields, read_field, read_varint

MAGIC = b'k8s\x00'
_LONG_BYTES = 4_096
_DEEP_BYTES_MIN = sizes.DEPTH_MAX
"""A shorter body cannot be over the limits of `sizes`."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


class MessageError(ProtobufError):
    """The protobuf envelope is valid, but the object in it is not."""


def decode(body: bytes, api_version: str = '', kind: str = '', gates: Gates = DEFAULT) -> dict[str, Any]:
    """Decode a body into an object of the envelope's type, or else of the given one.

    An object of an unknown type has no other field.

    Raises ProtobufError, TooDeep, TooManyValues.
    """
    if not body.startswith(MAGIC):
        wrong = f'provided data does not appear to be a protobuf message, expected prefix [{" ".join(map(str, MAGIC))}]'
        raise ProtobufError(wrong if body else 'empty data')
    if body == MAGIC:
        raise ProtobufError('empty body')
    envelope = by_number(body[len(MAGIC) :])
    type_meta = by_number(_as_bytes(envelope.get(1, b'')))
    api_version = _text(type_meta.get(1, b'')) or api_version
    kind = _text(type_meta.get(2, b'')) or kind
    known = builtin_definitions(gates)
    name = _message_name(known, api_version, kind)
    try:
        obj = _message(known, name, _as_bytes(envelope.get(2, b''))) if name else {}
    except RecursionError:
        raise MessageError('the body is nested too deeply') from None
    except ProtobufError as error:
        raise MessageError(str(error)) from None
    if len(body) > _DEEP_BYTES_MIN:
        sizes.check_values(sizes.shallow_json(obj), 'the body')
    return {'kind': kind, 'apiVersion': api_version, **obj}


def _message_name(known: Definitions, api_version: str, kind: str) -> str:
    group, _, version = api_version.rpartition('/')
    # Typed clients label the options of a deletion with the version of what they delete.
    return known.kinds.get('/v1/DeleteOptions' if kind == 'DeleteOptions' else f'{group}/{version}/{kind}', '')


def wire_of(shape: str) -> int:
    """The wire type of a value of this shape."""
    return {'v': VARINT, 'b': VARINT, 'd': FIXED64}.get(shape, BYTES)


class _Plan(NamedTuple):
    """The decoding tables of a protobuf message: all fields by number, and the common kinds of fields by tag."""

    entries: Message
    zeros: set[int]
    """The fields whose zero means "absent"."""
    texts: dict[int, str]
    """The JSON name of each plain string field, by its protobuf tag."""
    structs: dict[int, tuple[str, str, bool]]
    """For the tag of each nested message: its JSON name, its type, and whether it is repeated."""


@cache
def _plan(known: Definitions, name: str) -> _Plan:
    plan = _Plan(known.messages[name], set(), {}, {})
    for number, (key, shape, flags) in plan.entries.items():
        tag = number << 3 | wire_of(shape)
        if shape in {'s', 'v', 'b', 'T', 'M'} and not flags:
            plan.zeros.add(tag)
        if shape == 's' and not flags:
            plan.texts[tag] = key
        elif shape[0] == '@' and 'm' not in flags:
            plan.structs[tag] = key, shape[1:], 'r' in flags
    return plan


def _message(known: Definitions, name: str, data: bytes, out: dict[str, Any] | None = None) -> dict[str, Any]:
    """Decode a message into `out`. A message that occurs again is merged into the earlier one.

    Most fields are zeros and short strings. Reading these without a call saves a third of the time for a pod.
    """
    out = {} if out is None else out
    entries, zeros, texts, structs = _plan(known, name)
    at = 0
    last = len(data) - 1
    raw: Any
    if last > _LONG_BYTES:
        spend(last // 4)  # each level of nesting holds a copy
    try:
        while at <= last:
            tag = data[at]
            start = at + 1
            if tag > 0x7F and start <= last:
                tag = tag & 0x7F | data[start] << 7
                start = start + 1
            size = data[start] if start <= last and tag < 0x4000 else 0x80
            if not size and tag in zeros:
                at = start + 1
                continue
            if size < 0x80 and tag & 7 == BYTES and start + size <= last:
                at = start + 1 + size
                raw = data[start + 1 : at]
                if tag in texts:
                    out[texts[tag]] = raw.decode('utf-8', 'replace')
                    continue
            else:
                tag, raw, at = read_field(data, at)
            if tag in structs:
                key, inner, is_repeated = structs[tag]
                if is_repeated:
                    out.setdefault(key, []).append(_message(known, inner, raw))
                else:
                    _message(known, inner, raw, out.setdefault(key, {}) if key else out)
            else:
                entry = entries.get(tag >> 3)
                if entry:
                    _store(known, entry, tag & 7, raw, out)
    except ProtobufError:
        fields(data)  # if the message is cut off, that is the cause
        raise
    return out


def _store(known: Definitions, entry: tuple[str, str, str], wire: int, raw: Any, out: dict[str, Any]) -> None:
    json_name, shape, flags = entry
    if 'm' in flags:
        key, value = _map_entry(known, shape, _as_bytes(raw))
        out.setdefault(json_name, {})[key] = value
    elif 'r' in flags:
        out.setdefault(json_name, []).extend(_repeated(known, shape, wire, raw))
    elif shape[0] == '@':
        _message(known, shape[1:], _as_bytes(raw), out.setdefault(json_name, {}) if json_name else out)
    else:
        value = _value(known, shape, wire, raw)
        if value is not None and (flags or value not in (0, '', False)):
            out[json_name] = value


def _map_entry(known: Definitions, shape: str, data: bytes) -> tuple[str, Any]:
    key = b''
    wire, raw = (VARINT, 0) if shape in {'v', 'b'} else (BYTES, b'')
    for field in fields(data):
        if field[0] == 1:
            key = field[2]
        elif field[0] == 2:
            _, wire, raw = field
    return _text(key), _text(raw) if shape == 's' else _value(known, shape, wire, raw)


def _repeated(known: Definitions, shape: str, wire: int, raw: Any) -> list[Any]:
    if shape in {'v', 'b'} and wire == BYTES:  # packed
        values = []
        at = 0
        while at < len(raw):
            number, at = read_varint(raw, at)
            values.append(_value(known, shape, VARINT, number))
        return values
    return [_value(known, shape, wire, raw)]


def _value(known: Definitions, shape: str, wire: int, raw: Any) -> Any:
    if shape[0] == '@':
        return _message(known, shape[1:], _as_bytes(raw))
    match shape:
        case 'v' | 'b':
            if wire != VARINT:
                raise ProtobufError('a number is not encoded as one')
            if shape == 'b':
                return bool(raw)
            return raw - (1 << 64) if raw >> 63 else raw
        case 's':
            return _text(raw)
        case 'y':
            return base64.b64encode(_as_bytes(raw)).decode()
        case 'd':
            if not isinstance(raw, bytes) or len(raw) != 8:
                raise ProtobufError('a float is not encoded as one')
            return struct.unpack('<d', raw)[0]
        case 'A' | 'B' | 'S':
            return _schema_or_other(known, shape, _as_bytes(raw))
    return _special(shape, _as_bytes(raw))


def _schema_or_other(known: Definitions, shape: str, data: bytes) -> Any:
    """Decode a JSONSchemaPropsOrArray, JSONSchemaPropsOrBool or JSONSchemaPropsOrStringArray."""
    parts = fields(data)
    own = 2 if shape == 'B' else 1
    for number, _, raw in parts:
        if number == own:
            return _message(known, JSON_SCHEMA, _as_bytes(raw))
    others = [raw for number, _, raw in parts if number == 3 - own]
    if shape == 'B':
        return any(others)
    return [_text(raw) if shape == 'S' else _message(known, JSON_SCHEMA, _as_bytes(raw)) for raw in others]


def _special(shape: str, data: bytes) -> Any:
    """Decode one of the types that have a JSON form of their own."""
    parts = by_number(data)
    match shape:
        case 'T' | 'M':
            if not parts:
                return None
            return _time(shape, _number(parts.get(1, 0)), _number(parts.get(2, 0)))
        case 'Q':
            return _text(parts.get(1, b'0'))
        case 'I':
            if parts.get(1):
                return _text(parts.get(3, b''))
            number = _number(parts.get(2, 0))
            return number - (1 << 64) if number >> 63 else number
        case 'L':
            return [_text(value) for number, _, value in fields(data) if number == 1]
    try:
        return orjson.loads(_as_bytes(parts.get(1) or b'null'))
    except orjson.JSONDecodeError as error:
        raise ProtobufError(f'raw JSON inside the body is broken: {error}') from None


@lru_cache(256)
def _time(shape: str, seconds: int, nanos: int) -> str:
    seconds = seconds - (1 << 64) if seconds >> 63 else seconds
    try:
        moment = _EPOCH + timedelta(seconds=seconds, microseconds=nanos // 1000)
    except OverflowError:
        raise ProtobufError('a time is out of range') from None
    return format_time(moment) if shape == 'T' else format_micro(moment)


def _as_bytes(raw: Any) -> bytes:
    if not isinstance(raw, bytes):
        raise ProtobufError('a message is not encoded as one')
    return raw


def _number(raw: Any) -> int:
    if not isinstance(raw, int):
        raise ProtobufError('a number is not encoded as one')
    return raw


def _text(raw: Any) -> str:
    return _as_bytes(raw).decode('utf-8', 'replace')
