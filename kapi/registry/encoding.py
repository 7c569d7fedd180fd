"""Encodes an admitted object as the value that is written to the store."""

import orjson

from kapi.errors import TooLarge
from kapi.registry.kind import Kind
from kapi.registry.write import WriteContext
from kapi.storage.base import VALUE_BYTES_MAX
from kapi.storage.codec import encode
from kcore.meta.equality import equal
from kcore.meta.objects import Obj, annotations_of, labels_of


async def encoded(kind: Kind, obj: Obj, write: WriteContext) -> bytes:
    """The value to store. An object that fits only without its managed fields loses them, unless it is applied.

    Source: apiserver pkg/endpoints/handlers/patch.go (isTooLargeError).
    """
    stored = obj if kind.conversion is None else await kind.conversion.stored(obj)
    value = encode(stored)
    if len(value) <= VALUE_BYTES_MAX:
        return value
    bare = encode({**stored, 'metadata': {k: v for k, v in stored['metadata'].items() if k != 'managedFields'}})
    if len(bare) > VALUE_BYTES_MAX:
        return value  # the store refuses it
    if write.operation == 'Apply':
        raise TooLarge(
            f'the object has {len(value)} bytes, the limit is {VALUE_BYTES_MAX}: {len(value) - len(bare)} of them are '
            'metadata.managedFields, which server-side apply needs; create or replace the object instead'
        )
    return bare


async def rehearsed(kind: Kind, obj: Obj, kept: str) -> bytes:
    """The `dry_run_value` in the storage version, so a failing conversion fails the dry run too."""
    return dry_run_value(obj if kind.conversion is None else await kind.conversion.stored(obj), kept)


def dry_run_value(obj: Obj, kept: str) -> bytes:
    """The value that a dry run returns. It still has the metadata field `kept`, which only storing removes."""
    value = encode(obj)
    if not obj['metadata'].get(kept):
        return value
    shown = orjson.loads(value)
    shown['metadata'][kept] = obj['metadata'][kept]
    return orjson.dumps(shown)


def unless_same(value: bytes, stored: bytes, new: Obj, old: Obj) -> bytes:
    """Return `stored` if `value` differs only in the order of its fields, as a protobuf client's does; else `value`.

    A heartbeat keeps the value's length too. Comparing the objects `new` and `old` rules that out without decoding.
    """
    if len(value) != len(stored) or value == stored:
        return value
    if new.get('status') != old.get('status') or new.get('spec') != old.get('spec'):
        return value
    if labels_of(new) != labels_of(old) or annotations_of(new) != annotations_of(old):
        return value
    return stored if equal(orjson.loads(value), orjson.loads(stored)) else value
