"""etcd's messages as the JSON of its gateway. Pure.

The library's `json_format` takes several times as long, and decodes bad base64 to other bytes without a word.
Source: the answers of etcd 3.5, whose gateway uses Go's `jsonpb` with the original names of the fields.
"""

import binascii
import re
from collections.abc import Iterator
from functools import cache
from typing import Any

import orjson
from google.protobuf.descriptor import FieldDescriptor

DEPTH_MAX = 100
"""The deepest nesting of messages, as in the library's decoder."""
PIECE_BYTES = 32 * 1024
"""The size above which a message is converted to JSON in pieces."""
_BYTES = FieldDescriptor.TYPE_BYTES
_MESSAGE = FieldDescriptor.TYPE_MESSAGE
_ENUM = FieldDescriptor.TYPE_ENUM
_LONG = frozenset({FieldDescriptor.TYPE_INT64, FieldDescriptor.TYPE_UINT64})
_GO_TYPES = {
    _BYTES: '[]uint8',
    _MESSAGE: 'map[string]json.RawMessage',
    _ENUM: 'int32',
    FieldDescriptor.TYPE_INT64: 'int64',
    FieldDescriptor.TYPE_UINT64: 'uint64',
    FieldDescriptor.TYPE_BOOL: 'bool',
    FieldDescriptor.TYPE_STRING: 'string',
}
_PYTHON_TYPES = {FieldDescriptor.TYPE_BOOL: bool, FieldDescriptor.TYPE_STRING: str}
_JSON_TYPES = {dict: 'object', list: 'array', str: 'string', bool: 'bool', type(None): 'null'}
_INTEGER = re.compile(r'-?[0-9]{1,20}').fullmatch
_NOT_BASE64 = re.compile(r'[^A-Za-z0-9+/=]').search


class Malformed(ValueError):
    """The JSON does not fit the message. The text is Go's."""


def to_json(message: Any) -> dict[str, Any]:
    """Convert the set fields of a message to JSON values. Bytes become base64, and 64-bit integers strings."""
    return {field.name: _value(field, value) for field, value in message.ListFields()}


def json_pieces(message: Any) -> Iterator[bytes]:
    """The text of `to_json`, for a caller that pauses between its pieces."""
    if message.ByteSize() <= PIECE_BYTES:
        yield orjson.dumps(to_json(message))
        return
    for n, (field, value) in enumerate(message.ListFields()):
        yield b'%b"%b":' % (b',' if n else b'{', field.name.encode())
        if field.type != _MESSAGE:
            yield orjson.dumps(_value(field, value))
        elif not _is_repeated(field):
            yield from json_pieces(value)
        else:
            for at, item in enumerate(value):
                yield b',' if at else b'['
                yield from json_pieces(item)
            yield b']'
    yield b'}'


def from_json(message: Any, value: Any, depth: int = 0) -> None:
    """Fill a message. Unknown names are ignored. Raises Malformed."""
    if not isinstance(value, dict):
        raise _mismatch(value, _GO_TYPES[_MESSAGE])
    if depth > DEPTH_MAX:
        raise Malformed('json: exceeded max depth')
    message.SetInParent()
    fields = _fields(message.DESCRIPTOR)
    for name, given in value.items():
        field = fields.get(name)
        if field is None or given is None:
            continue
        if not _is_repeated(field):
            if field.type == _MESSAGE:
                from_json(getattr(message, field.name), given, depth + 1)
            else:
                setattr(message, field.name, _read(field, given))
        elif not isinstance(given, list):
            raise _mismatch(given, '[]json.RawMessage')
        elif field.type == _MESSAGE:
            for item in given:
                from_json(getattr(message, field.name).add(), item, depth + 1)
        else:
            getattr(message, field.name).extend([_read(field, item) for item in given])


@cache
def _fields(descriptor: Any) -> dict[str, Any]:
    return {name: field for field in descriptor.fields for name in (field.name, field.json_name)}


@cache
def _is_repeated(field: Any) -> bool:
    """Whether a protobuf field is repeated. Version 7 of the library no longer has `label`."""
    return bool(field.is_repeated if hasattr(field, 'is_repeated') else field.label == field.LABEL_REPEATED)


def _value(field: Any, value: Any) -> Any:
    if field.type in _LONG:  # none of them is repeated
        return str(value)
    return [_written(field, item) for item in value] if _is_repeated(field) else _written(field, value)


def _written(field: Any, value: Any) -> Any:
    kind = field.type
    if kind == _BYTES:
        return binascii.b2a_base64(value, newline=False).decode()
    if kind == _MESSAGE:
        return to_json(value)
    if kind == _ENUM and value in field.enum_type.values_by_number:
        return field.enum_type.values_by_number[value].name
    return value


def _read(field: Any, value: Any) -> Any:
    kind = field.type
    if isinstance(value, str):
        if kind == _BYTES:
            return _base64(value.replace('\n', '').replace('\r', ''))
        if kind == _ENUM:
            if value not in field.enum_type.values_by_name:
                raise Malformed(f'unknown value "\\"{value[:100]}\\"" for enum {field.enum_type.full_name}')
            return field.enum_type.values_by_name[value].number
        if kind in _LONG and _INTEGER(value):
            value = int(value)
    if type(value) is _PYTHON_TYPES.get(kind):
        return value
    if type(value) is int and (kind in _LONG or kind == _ENUM):
        bits = 32 if kind == _ENUM else 64
        least = 0 if kind == FieldDescriptor.TYPE_UINT64 else -(1 << bits - 1)
        if least <= value < least + (1 << bits):
            return value
    raise _mismatch(value, _GO_TYPES[kind])


def _base64(text: str) -> bytes:
    try:
        return binascii.a2b_base64(text, strict_mode=True)
    except ValueError:
        bad = _NOT_BASE64(text)
        at = bad.start() if bad else max(len(text) - 1, 0) // 4 * 4
        raise Malformed(f'illegal base64 data at input byte {at}') from None


def _mismatch(value: Any, go_type: str) -> Malformed:
    what = _JSON_TYPES.get(type(value)) or (f'number {value}' if go_type.endswith(('int64', 'int32')) else 'number')
    return Malformed(f'json: cannot unmarshal {what} into Go value of type {go_type}')
