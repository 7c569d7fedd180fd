"""Compresses the few values that are too large for the store as JSON, although Kubernetes' protobuf would fit.

JSON takes two bytes for a quote or a newline, six for a control character, and four for three of binary data.
"""

from compression import zstd

import orjson

from kapi.storage.base import VALUE_BYTES_MAX, Change, Storage, ValueTooLarge, Versioned
from kapi.storage.cache import MASTER_LEASES
from kapi.storage.converting import ConvertingStorage

JSON_BYTES_MAX = 6 * VALUE_BYTES_MAX
"""The most JSON that an object can have whose protobuf fits the store."""
PLAIN_BYTES_MAX = VALUE_BYTES_MAX - 1024
"""A larger value is compressed. The rest is room for its encryption."""
LEASE_FIELD = 'readsCompressed'
"""The field by which an API server's lease says that it can read such values."""
_MAGIC = b'\x28\xb5\x2f\xfd'


def compressed(value: bytes) -> bytes:
    """The stored form of an object's JSON."""
    return zstd.compress(value, level=1) if len(value) > PLAIN_BYTES_MAX else value


def expanded(value: bytes) -> bytes:
    """The JSON of a stored value. Raises zstd.ZstdError."""
    return zstd.ZstdDecompressor().decompress(value, JSON_BYTES_MAX) if value.startswith(_MAGIC) else value


class CompressedStorage(ConvertingStorage):
    """A `Storage` that compresses values over PLAIN_BYTES_MAX, once all running API servers can read them."""

    def _converted(self, key: str, value: bytes) -> bytes:
        return expanded(value)

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        if len(value) <= PLAIN_BYTES_MAX:
            return await self._inner.create(key, value, ttl_s=ttl_s)
        return self._seen(await self._inner.create(key, await _fitted(self._inner, value), ttl_s=ttl_s))

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        async def stored(current: Versioned) -> bytes:
            seen = self._seen(current)
            value = await change(seen)
            if value == seen.value:
                return current.value
            return value if len(value) <= PLAIN_BYTES_MAX else await _fitted(self._inner, value)

        return self._seen(await self._inner.update(key, stored, ttl_s=ttl_s, origin=origin))


async def _fitted(storage: Storage, value: bytes) -> bytes:
    """A large value in a form that each API server reads. Raises ValueTooLarge."""
    if len(value) > JSON_BYTES_MAX:
        raise ValueTooLarge(f'the object has {len(value)} bytes as JSON, the limit is {JSON_BYTES_MAX}')
    leases = (await storage.list(MASTER_LEASES)).items
    older = [lease.key.removeprefix(MASTER_LEASES) for lease in leases if LEASE_FIELD not in orjson.loads(lease.value)]
    if not older:
        return compressed(value)
    if len(value) > VALUE_BYTES_MAX:
        limit = f'the limit is {VALUE_BYTES_MAX} until the API server at {older[0]} is upgraded'
        raise ValueTooLarge(f'the object has {len(value)} bytes as JSON, {limit}')
    return value
