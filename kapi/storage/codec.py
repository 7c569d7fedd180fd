"""Encodes objects for the store. Readers and watchers get the same bytes, with the resourceVersion spliced in.

The store cannot know an object's resourceVersion before it is written, so the stored JSON has none. `encode` puts
`kind`, `apiVersion` and `metadata` first; `stamp` then inserts the version right after `"metadata":{`, whose first
occurrence is the object's own because the two values before it are names checked elsewhere. By that order,
`kapi.migrations.forms` knows that a value needs no conversion.
"""

import json
from collections.abc import Callable, Iterator
from typing import Any

import orjson

from kcore.gojson import with_go_escapes
from kcore.meta.objects import Obj

_METADATA = b'"metadata":{'


def encode(obj: Obj, dumps: Callable[[Obj], bytes] = orjson.dumps) -> bytes:
    """The stored form: no resourceVersion, no null fields of the metadata. `obj` is not changed."""
    metadata = obj['metadata'].copy()
    metadata.pop('resourceVersion', None)
    metadata.pop('selfLink', None)
    if None in metadata.values():
        metadata = {k: v for k, v in metadata.items() if v is not None}
    ordered = {'kind': obj['kind'], 'apiVersion': obj['apiVersion'], 'metadata': None, **obj}
    ordered['metadata'] = metadata
    value = dumps(ordered)
    # kubectl compares the bytes of a ControllerRevision's data with its own.
    return with_go_escapes(value) if obj['kind'] == 'ControllerRevision' else value


def encode_wrapper(wrapper: Any) -> bytes:
    """The JSON of something that holds stored objects, such as a Table or a review.

    A stored object may be nested as deeply as orjson writes, which leaves no level for the wrapper.
    """
    try:
        return orjson.dumps(wrapper)
    except orjson.JSONEncodeError:
        return json.dumps(wrapper, ensure_ascii=False, separators=(',', ':')).encode()


def stamp(value: bytes, rv: int) -> bytes:
    """Splice the resourceVersion into a stored value, which gives the JSON that clients get."""
    at = value.index(_METADATA) + len(_METADATA)
    return b'%b"resourceVersion":"%d",%b' % (value[:at], rv, value[at:])


def unstamp(raw: bytes, rv: int) -> bytes:
    """Remove the resourceVersion that `stamp` has spliced in, which gives the stored value."""
    return raw.replace(b'%b"resourceVersion":"%d",' % (_METADATA, rv), _METADATA, 1)


def clone(obj: Obj) -> Obj:
    """A deep copy of JSON; several times faster than `copy.deepcopy`."""
    copied: Obj = orjson.loads(orjson.dumps(obj))
    return copied


def copies_for_attempts(obj: Obj) -> Iterator[Obj]:
    """Yield `obj` itself, then copies of its original state, for attempts that change their input."""
    pristine = orjson.dumps(obj)
    yield obj
    while True:
        yield orjson.loads(pristine)


def decode(value: bytes, rv: int) -> Obj:
    """Decode a stored value into a new object with its resourceVersion. The caller may change it."""
    obj: Obj = orjson.loads(value)
    obj['metadata']['resourceVersion'] = str(rv)
    return obj
