"""Encryption of Secrets at rest: a storage driver that wraps another, and encrypts the values under certain prefixes.

Envelope: a data key seals values (AES-256-GCM, a fresh nonce each, the storage key as associated data, so that a value
cannot be moved to another name); the data key itself is sealed by a key of the operator's file and travels with every
value. A new data key is drawn at every start and after DATA_KEY_USES_MAX values. Rotation: put a new key on the first
line; the file is read again when it changes. Every line may open, the first one seals, and `reseal` writes anew what it
has not sealed. A key that was once read opens values until the process ends: events of the past may still be under way.
Source of the scheme: apiserver storage/value/encrypt/envelope (KMS v2), reduced to a local key file.

Irreversible: a Secret that cannot be decrypted is deleted only by the user's explicit option. That and `reseal` are
conditional writes.
"""

import base64
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from contextlib import aclosing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import cast

import structlog
from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from kapi.storage.base import Batch, Change, KeyMissing, Page, Storage, StorageError, Versioned
from kapi.storage.converting import ConvertingStorage
from kapi.storage.scans import map_page_items
from kcore.bad_setting import BadSetting
from kcore.env import Env
from kcore.env.disk import read_text

log = structlog.get_logger('kapi.encryption')
ENCRYPTED_PREFIXES = ('/registry/secrets/',)
FLAG = '--encryption-key-file'
WRONG_KEY = 'The file (pki/encryption.keys) may be damaged: copy it from another server, or restore a backup'
MAGIC = b'kubeling:aesgcm:v1:'
NONCE_BYTES = 12
KEY_BYTES = 32
TAG_BYTES = 16
DATA_KEY_USES_MAX = 1 << 24
"""The most values that one data key encrypts before a new one is drawn. It is far below what random nonces allow."""
OPENED_KEYS_MAX = 1_024
"""The most decrypted data keys that are cached, so that a list decrypts each only once."""
RESEAL_PAGE_KEYS = 500
KEYS_LOOK_S = 2.0
"""The interval at which the key file is checked. It is also checked whenever a value names an unknown key."""


class BadKeyFile(BadSetting):
    """A key file that cannot be used; the text names the line, never the key."""


class UndecryptableValue(StorageError):
    """A stored value cannot be decrypted with any of this server's keys."""


class UnknownKey(UndecryptableValue):
    """A value is encrypted with a key that this server does not have."""


def _nonce() -> bytes:
    return AESGCM.generate_key(bit_length=128)[:NONCE_BYTES]


def load_keys(path: Path, env: Env) -> dict[str, bytes]:
    """Read a key file, which has one `name base64` per line and the sealing key first. Raises BadKeyFile, OSError."""
    found: dict[str, bytes] = {}
    for number, line in enumerate(read_text(env.disk, path).splitlines(), 1):
        if not line.strip() or line.startswith('#'):
            continue
        name, _, text = line.partition(' ')
        try:
            key = base64.b64decode(text.strip(), validate=True)
        except ValueError:  # also for a character outside ASCII
            key = b''
        if len(key) != KEY_BYTES or not name or ':' in name or name in found:
            raise BadKeyFile(f'{path}: line {number}: NAME and {KEY_BYTES} bytes in base64 expected, names unique')
        found[name] = key
    if not found:
        raise BadKeyFile(f'{path}: no key')
    return found


@dataclass(slots=True)
class _DataKey:
    cipher: AESGCM
    wrapped: bytes
    uses: int = 0


class Sealer:
    """Encrypts ("seals") and decrypts ("opens") stored values. It is pure, apart from drawing random keys."""

    def __init__(self, keys: Mapping[str, bytes]) -> None:
        self._keys = {name: AESGCM(key) for name, key in keys.items()}
        self._name = next(iter(keys))
        self._data_key = self._draw()
        self._opened: dict[tuple[str, bytes], AESGCM] = {}

    def _draw(self) -> _DataKey:
        key = AESGCM.generate_key(bit_length=256)
        nonce = _nonce()
        wrapped = nonce + self._keys[self._name].encrypt(nonce, key, MAGIC + self._name.encode())
        return _DataKey(AESGCM(key), wrapped)

    @property
    def _head(self) -> bytes:
        return MAGIC + self._name.encode() + b':'

    def current(self, value: bytes) -> bool:
        """Whether the value is encrypted with the first key, which is the one for new writes."""
        return value.startswith(self._head)

    def seal(self, key: str, value: bytes) -> bytes:
        if self._data_key.uses >= DATA_KEY_USES_MAX:
            self._data_key = self._draw()
        self._data_key.uses += 1
        nonce = _nonce()
        return self._head + self._data_key.wrapped + nonce + self._data_key.cipher.encrypt(nonce, value, key.encode())

    def open(self, key: str, value: bytes) -> bytes:
        """Decrypt a value; one in clear text is returned as it is. Raises UndecryptableValue."""
        if not value.startswith(MAGIC):
            return value
        name, _, body = value[len(MAGIC) :].partition(b':')
        size = NONCE_BYTES + KEY_BYTES + TAG_BYTES
        wrapped = body[:size]
        nonce = body[size : size + NONCE_BYTES]
        sealed = body[size + NONCE_BYTES :]
        try:
            return self._unwrap(key, name.decode(), wrapped).decrypt(nonce, sealed, key.encode())
        except InvalidTag, UnicodeDecodeError, ValueError:
            raise UndecryptableValue(f'{key}: the stored value is damaged or was sealed for another name') from None

    def _unwrap(self, of: str, name: str, wrapped: bytes) -> AESGCM:
        found = self._opened.get((name, wrapped))
        if found is None:
            if name not in self._keys:
                raise UnknownKey(f'{FLAG}: {of} needs the encryption key "{name}", which is not in the file')
            try:
                key = self._keys[name].decrypt(wrapped[:NONCE_BYTES], wrapped[NONCE_BYTES:], MAGIC + name.encode())
            except InvalidTag:
                raise UndecryptableValue(f'{FLAG}: the key "{name}" does not open {of}. {WRONG_KEY}') from None
            if len(self._opened) >= OPENED_KEYS_MAX:
                self._opened.pop(next(iter(self._opened)))
            found = self._opened[name, wrapped] = AESGCM(key)
        return found


def temporary_sealer() -> Sealer:
    """A sealer with a random key, which is lost when the process ends."""
    return Sealer({'temporary': AESGCM.generate_key(bit_length=256)})


class KeyFile:
    """The encryption keys of a file that may change at run time. A key that was once read is never dropped."""

    def __init__(self, path: Path, env: Env) -> None:
        """Load the key file. Raises BadKeyFile, OSError."""
        self._path = path
        self._env = env
        self._seen = load_keys(path, env)
        self._all = self._seen

    def sealer(self) -> Sealer:
        return Sealer(self._all)

    def renewed(self) -> Sealer | None:
        """A sealer with the file's new keys; None if the file is unchanged or unusable."""
        try:
            found = load_keys(self._path, self._env)
            for name in found.keys() & self._all.keys():
                if found[name] != self._all[name]:
                    raise BadKeyFile(
                        f'{self._path}: the key "{name}" is another than before; give a new key a new name'
                    )
        except (BadKeyFile, OSError) as e:
            log.warning('encryption keys were not read anew', err=str(e))
            return None
        if list(found) == list(self._seen):
            return None
        self._seen = found
        self._all = found | {n: k for n, k in self._all.items() if n not in found}
        log.info('encryption keys were read anew', first=next(iter(found)))
        return self.sealer()


class EncryptedStorage(ConvertingStorage):
    """A `Storage` that encrypts the values under ENCRYPTED_PREFIXES on writes, and decrypts them on reads.

    `renewed` gives a new sealer when there are other keys. With `skips`, lists leave out the values that do not open.
    """

    def __init__(
        self,
        inner: Storage,
        sealer: Sealer,
        renewed: Callable[[], Sealer | None] = lambda: None,
        *,
        skips: bool = False,
    ) -> None:
        super().__init__(inner)
        self._skips = skips
        self._sealer = sealer
        self._renewed = renewed
        self._resealed_by: Sealer | None = None

    @property
    def reseal_is_due(self) -> bool:
        """Reload the keys, and return whether the first key has changed since the last `reseal`."""
        self._renew()
        return self._sealer is not self._resealed_by

    def _renew(self) -> bool:
        renewed = self._renewed()
        self._sealer = renewed or self._sealer
        return renewed is not None

    def seal(self, key: str, value: bytes) -> bytes:
        return self._sealer.seal(key, value)

    def open(self, key: str, value: bytes) -> bytes:
        """Decrypt a stored value. Raises UndecryptableValue."""
        try:
            return self._sealer.open(key, value)
        except UnknownKey:
            if not self._renew():  # else another server was faster to see a new key
                raise
        return self._sealer.open(key, value)

    def _converted(self, key: str, value: bytes) -> bytes:
        return self.open(key, value) if _covered(key) else value

    def _is_skipped(self, key: str, value: bytes) -> bool:
        if not self._skips or not _covered(key):
            return False
        try:
            self.open(key, value)
        except UndecryptableValue as e:
            log.error('unreadable value skipped', key=key, err=str(e))
            return True
        return False

    async def discard(self, key: str, *, dry_run: bool) -> bool:
        """Delete a value that reads skip because it cannot be decrypted. Returns whether the key has such a value."""
        try:
            found = await self._inner.get(key)
            if not self._is_skipped(key, found.value):
                return False

            def unchanged(current: Versioned) -> None:
                if current.rv != found.rv:
                    raise KeyMissing(key)

            if not dry_run:
                await self._inner.delete(key, check=unchanged)
        except KeyMissing:
            return False
        return True

    async def list(self, prefix: str, *, rv: int = 0, limit: int = 0, after: str = '') -> Page:
        page = await self._inner.list(prefix, rv=rv, limit=limit, after=after)
        while not (items := [i for i in page.items if not self._is_skipped(i.key, i.value)]) and page.remaining:
            page = await self._inner.list(prefix, rv=page.rv, limit=limit, after=page.items[-1].key)
        return Page(await map_page_items(self._seen, items), page.rv, page.remaining)

    async def create(self, key: str, value: bytes, *, ttl_s: int = 0) -> Versioned:
        if not _covered(key):
            return await self._inner.create(key, value, ttl_s=ttl_s)
        stored = await self._inner.create(key, self._sealer.seal(key, value), ttl_s=ttl_s)
        return replace(stored, value=value)

    async def update(self, key: str, change: Change, *, ttl_s: int = 0, origin: Versioned | None = None) -> Versioned:
        if not _covered(key):
            return await self._inner.update(key, change, ttl_s=ttl_s, origin=origin)

        async def sealed(current: Versioned) -> bytes:
            clear = self._seen(current)
            new = await change(clear)
            # An equal value is not written. `origin` comes in clear text, and is then compared as such.
            return current.value if new == clear.value else self._sealer.seal(key, new)

        return self._seen(await self._inner.update(key, sealed, ttl_s=ttl_s, origin=origin))

    async def watch(self, prefix: str, *, from_rv: int) -> AsyncIterator[Batch]:
        async with aclosing(cast('AsyncGenerator[Batch]', self._inner.watch(prefix, from_rv=from_rv))) as batches:
            async for batch in batches:
                yield self._clear_batch(batch) if any(_covered(e.key) for e in batch.events) else batch

    def _clear_batch(self, batch: Batch) -> Batch:
        events = [e for e in batch.events if not (e.deleted and self._is_skipped(e.key, e.value))]
        return replace(batch, events=[*map(self._seen_event, events)])

    async def reseal(self) -> int:
        """Re-encrypt the values that the first key has not sealed, and return their number.

        Raises StorageUnavailable.
        """
        count = 0
        sealer = self._sealer
        for prefix in ENCRYPTED_PREFIXES:
            after = ''
            while True:
                page = await self._inner.list(prefix, limit=RESEAL_PAGE_KEYS, after=after)
                for item in page.items:
                    count += await self._reseal_one(item)
                if not page.remaining:
                    break
                after = page.items[-1].key
        self._resealed_by = sealer  # if there are newer keys by now, not all of it is theirs
        if count:
            log.info('values were sealed with the first key', count=count)
        return count

    async def _reseal_one(self, item: Versioned) -> int:
        if self._sealer.current(item.value) or self._is_skipped(item.key, item.value):
            return 0

        async def again(current: Versioned) -> bytes:
            if self._sealer.current(current.value):
                return current.value
            clear = self.open(current.key, current.value)
            return self._sealer.seal(current.key, clear)

        try:
            await self._inner.update(item.key, again)
        except KeyMissing:
            return 0
        return 1


def _covered(key: str) -> bool:
    return key.startswith(ENCRYPTED_PREFIXES)


def with_encryption(storage: Storage, key_file: Path | None, env: Env, *, skips: bool = False) -> Storage:
    """Wrap `storage` in encryption if there is a key file. Raises BadKeyFile, OSError."""
    if key_file is None:
        return storage
    keys = KeyFile(key_file, env)
    return EncryptedStorage(storage, keys.sealer(), keys.renewed, skips=skips)
