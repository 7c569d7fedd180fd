"""Encrypts a stream with a passphrase: backups, and the shared keys on their way to another server.

Format: MAGIC, a salt, then chunks of a 4-byte length and AES-256-GCM ciphertext. The key comes from scrypt. A chunk's
nonce is its number, and an empty chunk ends the stream, so reordering and truncation are detected.
"""

import functools
import io
import itertools
import secrets
from collections.abc import Iterator
from typing import BinaryIO

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from kubeling.cluster.errors import ClusterError

MAGIC = b'kubeling-sealed-1\n'
SALT_BYTES = 16
NONCE_BYTES = 12
TAG_BYTES = 16
CHUNK_BYTES = 1024 * 1024
PASSPHRASE_COST, KEY_COST = 2**17, 2
"""The cost parameter n of scrypt. A random key cannot be guessed, so it needs no stretching."""


class Unreadable(ClusterError):
    """A sealed stream cannot be decrypted. The message continues a sentence that begins with the stream's name."""


def new_key() -> str:
    return secrets.token_hex(16)


@functools.lru_cache(maxsize=1)
def _cipher(passphrase: str, salt: bytes, cost: int) -> AESGCM:
    """The cipher of one stream.

    The last one is kept, because scrypt is slow on purpose, and each backup and restore passes over its file twice.
    """
    return AESGCM(Scrypt(salt, length=32, n=cost, r=8, p=1).derive(passphrase.encode(errors='surrogateescape')))


class Sealer:
    """Encrypts a stream, which consists of `head`, any number of `seal`, and `end`."""

    def __init__(self, passphrase: str, cost: int = PASSPHRASE_COST) -> None:
        salt = secrets.token_bytes(SALT_BYTES)
        self.head = MAGIC + salt
        self._cipher = _cipher(passphrase, salt, cost)
        self._numbers = itertools.count()

    def seal(self, data: bytes) -> bytes:
        return b''.join(self._chunk(data[at : at + CHUNK_BYTES]) for at in range(0, len(data), CHUNK_BYTES))

    def end(self) -> bytes:
        return self._chunk(b'')

    def _chunk(self, data: bytes) -> bytes:
        return len(data).to_bytes(4) + self._cipher.encrypt(next(self._numbers).to_bytes(NONCE_BYTES), data, MAGIC)


def chunks(stream: BinaryIO, passphrase: str, cost: int = PASSPHRASE_COST) -> Iterator[bytes]:
    """Decrypt a stream. Raises Unreadable."""
    if stream.read(len(MAGIC)) != MAGIC:
        raise Unreadable('was not written by `kctl backup`')
    cipher = _cipher(passphrase, stream.read(SALT_BYTES), cost)
    for number in itertools.count():
        size = min(int.from_bytes(stream.read(4)), CHUNK_BYTES) + TAG_BYTES
        sealed = stream.read(size)
        if len(sealed) < size:
            raise Unreadable('is truncated')
        try:
            data = cipher.decrypt(number.to_bytes(NONCE_BYTES), sealed, MAGIC)
        except InvalidTag:
            raise Unreadable('is damaged' if number else 'has another passphrase, or is damaged') from None
        if not data:
            return
        yield data


def seal(data: bytes, key: str) -> bytes:
    """Encrypt a small message with a key from `new_key`."""
    sealer = Sealer(key, KEY_COST)
    return sealer.head + sealer.seal(data) + sealer.end()


def unseal(sealed: bytes, key: str) -> bytes:
    """Decrypt what `seal` has encrypted. Raises Unreadable."""
    return b''.join(chunks(io.BytesIO(sealed), key, KEY_COST))
