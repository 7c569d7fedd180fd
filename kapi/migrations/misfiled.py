"""Repairs stored objects whose type, name or namespace contradicts their key.

Up to 0.5.0, Kubeling stored whatever a mutating webhook had put there. Such an object made its lists invalid JSON, or
could not be deleted by the name that a list showed. The key decides.
"""

from collections.abc import Iterable

import orjson

from kapi.registry.catalog import key_prefix
from kapi.registry.kind import Kind
from kapi.storage.cache import resource_prefix
from kapi.storage.codec import encode
from kcore.meta.objects import Obj


class KeyMismatchRepair:
    """Compares stored values with their keys, for the built-in `kinds` and for all custom resources."""

    def __init__(self, kinds: Iterable[Kind]) -> None:
        self._types: dict[str, Obj] = {
            key_prefix(kind.resource): {'kind': kind.resource.kind, 'apiVersion': kind.resource.api_version}
            for kind in kinds
            if kind.alias is None
        }
        """The type of each built-in resource, by its key prefix. That of a custom one is repaired by its conversion."""
        self._starts = {prefix: orjson.dumps(named)[:-1] for prefix, named in self._types.items()}

    def repaired(self, key: str, value: bytes) -> bytes:
        """The value with the identity of its key; `value` itself if it has that, or is no object of the API."""
        prefix = resource_prefix(key)
        if prefix not in self._types and '.' not in prefix:
            return value
        namespace, _, name = key.removeprefix(prefix).rpartition('/')
        is_typed = value.startswith(self._starts.get(prefix, b''))
        if is_typed and _begins_with(value, b'"name":"', name) and _begins_with(value, b'"namespace":"', namespace):
            return value
        try:
            obj = orjson.loads(value)
            metadata = obj['metadata'] | {'name': name, 'namespace': namespace}
            if not namespace:
                del metadata['namespace']
            right = obj | self._types.get(prefix, {}) | {'metadata': metadata}
            if right == obj:
                return value
            # `kapi.migrations.forms` knows a value of 0.2.0 by its order, which `encode` would change.
            return encode(right) if value.startswith(b'{"kind"') else orjson.dumps(right)
        except ValueError, LookupError, TypeError:
            return value  # it is no object, which its reader reports


def _begins_with(value: bytes, field: bytes, wanted: str) -> bool:
    """Whether the first such field is that of the metadata and has this text. This saves decoding most objects."""
    at = value.find(field)
    if at < 0:
        return not wanted
    depth = value.count(b'{', 0, at) - value.count(b'}', 0, at)
    return depth == 2 and value.startswith(b'%b"' % wanted.encode(), at + len(field))
