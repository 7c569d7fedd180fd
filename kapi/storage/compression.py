"""Compresses the few values that are too large for the store as JSON, although Kubernetes' protobuf would fit.

JSON takes two bytes for a quote or a newline, six for a control character, and four for three of binary data.
"""

from collections.abc import Callable
from compression import zstd

from kapi.storage.base import VALUE_BYTES_MAX, Change, Storage, ValueTooLarge, Versioned
from kapi.storage.converting import ConvertingStorage

JSON_BYTES_MAX = 6 * VALUE_BYTES_MAX
"""The most JSON that an object can have whose protobuf fits the store."""
PLAIN_BYTES_MAX = VALUE_BYTES_MAX - 1024
"""A larger value is compressed. The rest is room for its encryption."""
LEASE_FIELD = 'readsCompressed'
"""A field of each API server's lease. A server of the last release compresses nothing while a lease lacks it."""
_MAGIC = b'\x28\xb5\x2f\xfd'


def compressed(value: bytes) -> bytes:
    """The stored form of an object's JSON."""
    return zstd.compress(value, level=1) if len(value) > PLAIN_BYTES_MAX else value


def expanded(value: bytes) -> bytes:
    """The JSON of a stored value. Raises zstd.ZstdError."""
    return zstd.ZstdDecompressor().decompress(value, JSON_BYTES_MAX) if value.startswith(_MAGIC) else value


class CompressedStorage(ConvertingStorage):
    """A `Storage` that compresses values over PLAIN_BYTES_MAX.

    convert:  applied to the JSON of each value that is read. A layer of its own would be a second pass over each list.
    """

    def __init__(self, inner: Storage, convert: Callable[[bytes], bytes] = lambda value: value) -> None:
        super().__init__(inner)
        self._convert = convert

    def _converted(self, key: str, value: bytes) -> bytes:
        return self._convert(expanded(value))

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        return self._seen(await self._inner.create(key, _fitted(value), ttl_s=ttl_s))

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        async def stored(current: Versioned) -> bytes:
            seen = self._seen(current)
            value = await change(seen)
            return current.value if value == seen.value else _fitted(value)

        return self._seen(await self._inner.update(key, stored, ttl_s=ttl_s, origin=origin))


def _fitted(value: bytes) -> bytes:
    """The stored form of a value that is written. Raises ValueTooLarge."""
    if len(value) > JSON_BYTES_MAX:
        raise ValueTooLarge(f'the object has {len(value)} bytes as JSON, the limit is {JSON_BYTES_MAX}')
    return compressed(value)
