"""Secrets at rest are sealed, and everything above the driver sees clear text."""

import base64
from pathlib import Path
from typing import Any

import pytest

from kapi.storage.base import Versioned
from kapi.storage.encryption import (
    MAGIC,
    BadKeyFile,
    EncryptedStorage,
    Sealer,
    UndecryptableValue,
    load_keys,
    with_encryption,
)
from kapi.storage.urls import open_storage

KEY = '/registry/secrets/default/s'
ONE = {'one': b'1' * 32}
TWO = {'two': b'2' * 32}


@pytest.fixture
def inner(env: Any) -> Any:
    return open_storage('memory://', env)


async def same(_: Versioned) -> bytes:
    return b'{"x":"hunter2"}'


async def test_values_are_encrypted_in_the_store_and_clear_above_the_driver(inner: Any) -> None:
    storage = EncryptedStorage(inner, Sealer(ONE))
    made = await storage.create(KEY, b'{"x":"hunter2"}')
    raw = await inner.get(KEY)
    assert raw.value.startswith(MAGIC)
    assert b'hunter2' not in raw.value
    assert (await storage.get(KEY)).value == made.value == b'{"x":"hunter2"}'
    assert (await storage.list('/registry/secrets/')).items[0].value == made.value
    await storage.create('/registry/pods/default/p', b'{}')
    assert (await inner.get('/registry/pods/default/p')).value == b'{}'
    async for batch in storage.watch('/registry/', from_rv=made.rv - 1):
        assert batch.events[0].value == made.value
        break


@pytest.mark.parametrize('stale', [False, True])
async def test_an_equal_value_is_not_written(inner: Any, stale: bool) -> None:
    storage = EncryptedStorage(inner, Sealer(ONE))
    made = await storage.create(KEY, b'{"x":"hunter2"}')
    again = await storage.update(KEY, same, origin=made if stale else None)
    assert (again.rv, again.value) == (made.rv, made.value)


async def test_a_secret_whose_key_is_lost_is_skipped_and_deleted_only_by_force(inner: Any, serve: Any) -> None:
    storage = EncryptedStorage(inner, Sealer(TWO), skips=True)
    path = '/api/v1/namespaces/default/secrets'
    for name in 'abc':
        await EncryptedStorage(inner, Sealer(ONE)).create(f'/registry/secrets/default/{name}', b'{}')
    force = 'ignoreStoreReadErrorWithClusterBreakingPotential=true'
    async with serve(storage) as world:
        api = await world.user('admin', 'system:masters')
        made = [await api.post(path, {'metadata': {'name': name}}) for name in 'as']
        assert [answer.status for answer in (*made, await api.get(f'{path}/a'))] == [409, 201, 404]
        assert [item.key for item in (await storage.list('/registry/secrets/', limit=1)).items] == [KEY]
        assert await storage.reseal() == 0
        rbac = '/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings'
        meta = {'name': 'u'}
        bound = {'roleRef': {'kind': 'ClusterRole', 'name': 'admin'}, 'subjects': [{'kind': 'User', 'name': 'u'}]}
        await api.post(rbac, {'metadata': meta} | bound)
        await api.get(rbac)
        assert 'unsafe-delete' in (await (await world.user('u')).delete(f'{path}/a?{force}')).text
        asked = ('a', f's?{force}', f'a?{force}&dryRun=All', f'a?{force}', f'a?{force}')
        assert [(await api.delete(f'{path}/{query}')).status for query in asked] == [500, 409, 200, 200, 404]
        assert (await api.post(path, {'metadata': {'name': 'a'}})).status == 201
        assert [item['metadata']['name'] for item in (await api.get(path)).json['items']] == ['a', 's']


async def test_key_rotation_reencrypts_values_so_that_old_keys_can_be_removed(inner: Any) -> None:
    await EncryptedStorage(inner, Sealer(ONE)).create(KEY, b'a')
    await inner.create('/registry/secrets/default/clear', b'b')
    rotated = EncryptedStorage(inner, Sealer(TWO | ONE))
    assert (await rotated.get(KEY)).value == b'a'
    assert await rotated.reseal() == 2
    assert await rotated.reseal() == 0
    fresh = EncryptedStorage(inner, Sealer(TWO))
    assert [i.value for i in (await fresh.list('/registry/secrets/')).items] == [b'b', b'a']
    with pytest.raises(UndecryptableValue, match='needs the encryption key "two"'):
        await EncryptedStorage(inner, Sealer(ONE)).get(KEY)


def line(name: str, key: bytes) -> str:
    return f'{name} {base64.b64encode(key).decode()}\n'


async def test_a_new_first_key_encrypts_without_a_restart_and_earlier_keys_still_decrypt(
    inner: Any, env: Any, tmp_path: Path
) -> None:
    file = tmp_path / 'keys'
    file.write_text(line('one', b'1' * 32))
    quick, slow = (with_encryption(inner, file, env) for _ in range(2))
    assert isinstance(quick, EncryptedStorage)
    made = await quick.create(KEY, b'a')
    assert (quick.reseal_is_due, await quick.reseal(), quick.reseal_is_due) == (True, 0, False)
    file.write_text(line('two', b'2' * 32) + line('one', b'1' * 32))
    assert (quick.reseal_is_due, await quick.reseal(), quick.reseal_is_due) == (True, 1, False)
    assert (await inner.get(KEY)).value.startswith(MAGIC + b'two:')
    assert (await slow.get(KEY)).value == b'a'  # looks at the file when it meets the new key
    assert slow.reseal_is_due  # what it has sealed in the meantime
    file.write_text(line('two', b'2' * 32))
    assert quick.reseal_is_due
    async for batch in quick.watch('/registry/', from_rv=made.rv):
        assert (batch.events[0].value, batch.events[0].prev) == (b'a', b'a')  # `prev` is sealed by the key that went
        break


@pytest.mark.parametrize('bad', ['', 'two short', line('one', b'3' * 32), '\xff'])
async def test_a_key_file_gone_bad_leaves_the_keys_as_they_are(inner: Any, env: Any, tmp_path: Path, bad: str) -> None:
    file = tmp_path / 'keys'
    file.write_text(line('one', b'1' * 32))
    storage = with_encryption(inner, file, env)
    assert isinstance(storage, EncryptedStorage)
    await storage.reseal()
    file.write_bytes(bad.encode('latin-1'))
    assert not storage.reseal_is_due
    await storage.create(KEY, b'a')
    assert (await storage.get(KEY)).value == b'a'
    assert (await inner.get(KEY)).value.startswith(MAGIC + b'one:')


def test_an_encrypted_value_cannot_be_moved_to_another_key_or_changed() -> None:
    sealer = Sealer(ONE)
    value = sealer.seal(KEY, b'a')
    with pytest.raises(UndecryptableValue):
        sealer.open('/registry/secrets/other/s', value)
    with pytest.raises(UndecryptableValue):
        sealer.open(KEY, value[:-1] + bytes([value[-1] ^ 1]))
    with pytest.raises(UndecryptableValue):
        sealer.open(KEY, value[:40])


def test_key_files_are_read_strictly(tmp_path: Path, env: Any) -> None:
    good = base64.b64encode(b'k' * 32).decode()
    file = tmp_path / 'keys'
    file.write_text(f'# newest first\nb {good}\na {good}\n')
    assert list(load_keys(file, env)) == ['b', 'a']
    for bad in ('', 'a short', f'a {good}\na {good}', 'a', f'x:y {good}'):
        file.write_text(bad)
        with pytest.raises(BadKeyFile):
            load_keys(file, env)


def test_a_key_file_with_a_flipped_high_bit_is_named(tmp_path: Path, env: Any) -> None:
    file = tmp_path / 'keys'
    file.write_bytes(b'a \xb1')
    with pytest.raises(OSError, match=f'byte 2 is not UTF-8.*{file}'):
        load_keys(file, env)


def test_a_damaged_key_is_not_taken_for_a_damaged_value() -> None:
    sealed = Sealer(ONE).seal(KEY, b'{}')
    with pytest.raises(
        UndecryptableValue, match=r'^--encryption-key-file: the key "one" does not open /registry/secrets/default/s'
    ):
        Sealer({'one': b'0' + b'1' * 31}).open(KEY, sealed)
