"""Objects that were stored before the cluster moved to a later Kubernetes. They are read as that release has them.

What was stored under Kubernetes 1.33 has `"creationTimestamp":null` in its templates. A later release reads it
without, or else its next write would seem to change the spec. The same holds for a StatefulSet's `maxUnavailable`,
whose default is newer than the object.
"""

import re
from collections.abc import Iterable

import orjson

from kapi.registry.kind import Kind
from kapi.registry.normal import schema_of
from kapi.storage.codec import encode
from kcore.features import ungated
from kcore.features.gates import Gates

_TYPE = re.compile(rb'\{"kind":"(\w+)","apiVersion":"([^"]+)"')
_UNDATED = b'"creationTimestamp":null'


class OlderKubernetesObjects:
    """Gives the stored values of the built-in `kinds` the normal form and the defaults of `gates`."""

    def __init__(self, kinds: Iterable[Kind], gates: Gates) -> None:
        self._kinds = {(k.resource.kind.encode(), k.resource.api_version.encode()): k for k in kinds}
        self._omits_null = gates.is_enabled(ungated.EMPTY_TIMESTAMP_OMITTED)
        self._has_max_unavailable = gates.is_enabled('MaxUnavailableStatefulSet')

    def converted(self, value: bytes) -> bytes:
        """The value that readers get; `value` itself if it needs no conversion."""
        is_set = self._has_max_unavailable and value.startswith(b'{"kind":"StatefulSet","apiVersion":"apps/v1"')
        lacks_default = is_set and b'"rollingUpdate":' in value and b'"maxUnavailable":' not in value
        named = _TYPE.match(value) if lacks_default or (self._omits_null and _UNDATED in value) else None
        kind = self._kinds.get((named[1], named[2])) if named else None
        if kind is None or (schema := schema_of(kind)) is None:
            return value
        obj = orjson.loads(value)
        schema.normalise(obj)
        if lacks_default:
            kind.strategy.default(obj)
        return encode(obj)
