"""Encodes an admitted object as the value that is written to the store."""

from contextlib import suppress
from functools import partial

import orjson

from kapi.errors import TooLarge
from kapi.registry.kind import Kind
from kapi.registry.write import WriteContext
from kapi.schemas import protoencode, sizes
from kapi.storage.base import VALUE_BYTES_MAX
from kapi.storage.codec import encode
from kapi.worker import Load, Worker
from kcore.meta.equality import equal
from kcore.meta.objects import Obj, annotations_of, labels_of

GROWTH_VALUES = 100
"""The values that one update may add to an object over the limit, such as the entry of a new manager."""


def weigh(obj: Obj, old: Obj | None, load: Load) -> None:
    """Note whether an object makes its write heavy, and refuse one that cannot be stored before the work on it.

    Raises TooDeep, TooManyValues.
    """
    if load.is_shallow and not load.is_heavy:
        return
    text = _json(obj, old)
    if sizes.is_heavy(text):
        load.is_heavy = True
        own = _unmanaged(obj)
        if sizes.holds_more(own, sizes.VALUES_MAX + 1) and sizes.holds_more(own, _values_max(old) + 1):
            raise sizes.too_many_values('the object')


async def encoded(kind: Kind, obj: Obj, old: Obj | None, write: WriteContext, worker: Worker) -> bytes:
    """The value to store. An object that fits only without its managed fields loses them, unless it is applied.

    Raises TooLarge, TooDeep, TooManyValues. Source: apiserver pkg/endpoints/handlers/patch.go (isTooLargeError).
    """
    stored = obj if kind.conversion is None else await kind.conversion.stored(obj)
    value = encode(stored, partial(_json, old=old))
    is_crowded = sizes.has_more_values(value) and sizes.has_more_values(value, _values_max(old))
    if len(value) <= VALUE_BYTES_MAX and not is_crowded:
        return value
    return await worker.run(write.load, partial(_fitting, is_crowded=is_crowded), kind, value, old, write)


def _fitting(kind: Kind, value: bytes, old: Obj | None, write: WriteContext, *, is_crowded: bool) -> bytes:
    size = _counted_bytes(kind, value)
    if size <= VALUE_BYTES_MAX and not is_crowded:
        return value
    bare = encode(_unmanaged(orjson.loads(value)))
    sizes.check_values(bare, 'the object', _values_max(old))
    bare_size = _counted_bytes(kind, bare)
    if bare_size > VALUE_BYTES_MAX:
        raise TooLarge(f'the object has {bare_size} bytes, the limit is {VALUE_BYTES_MAX}')
    if write.operation != 'Apply':
        return bare
    unit, limit = ('values', sizes.VALUES_MAX) if is_crowded else ('bytes', VALUE_BYTES_MAX)
    if is_crowded:
        size, bare_size = map(sizes.values_in, (value, bare))
    raise TooLarge(
        f'the object has {size} {unit}, the limit is {limit}: {size - bare_size} of them are '
        'metadata.managedFields, which server-side apply needs; create or replace the object instead'
    )


def _counted_bytes(kind: Kind, value: bytes) -> int:
    """The bytes of an object that count against the limit. Kubernetes stores a built-in one as protobuf."""
    gates = kind.strategy.gates
    if len(value) <= VALUE_BYTES_MAX or not protoencode.can_encode(
        kind.resource.api_version, kind.resource.kind, gates
    ):
        return len(value)
    return len(protoencode.message(orjson.loads(value), gates))


def _unmanaged(obj: Obj) -> Obj:
    metadata = obj.get('metadata')
    if not isinstance(metadata, dict):  # a patch may leave any value there
        return obj
    return obj | {'metadata': {k: v for k, v in metadata.items() if k != 'managedFields'}}


def _values_max(old: Obj | None) -> int:
    """The limit for an object. One that an earlier release stored above it can still be changed, and grow a little."""
    stored = sizes.values_in(orjson.dumps(old)) if old else 0
    return stored + GROWTH_VALUES if stored > sizes.BODY_VALUES_MAX else sizes.VALUES_MAX


def _json(obj: Obj, old: Obj | None) -> bytes:
    """The JSON of an object. Raises TooDeep, unless an earlier release has stored it with such a nesting."""
    try:
        return sizes.shallow_json(obj)
    except sizes.TooDeep:
        with suppress(orjson.JSONEncodeError):
            if old is not None and sizes.is_too_deep(old):
                return orjson.dumps(obj)
        raise


async def rehearsed(kind: Kind, obj: Obj, old: Obj | None, kept: str) -> bytes:
    """The `dry_run_value` in the storage version. A failing conversion and too deep a nesting fail the dry run too."""
    stored = obj if kind.conversion is None else await kind.conversion.stored(obj)
    _json(stored, old)
    return dry_run_value(stored, kept)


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
