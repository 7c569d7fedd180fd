"""Damaged or missing data are never served, and the member says what repairs them."""

import asyncio
import contextlib
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import lmdb
import pytest
from lmdb.verify import verify

from kcore.env import Env
from kcore.tasks import EXIT_DAMAGED
from kstore import datadir
from kstore.engine import files, pages, rows
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine, Layer, Table
from kstore.errors import Corrupt, Refused, StoreError
from kstore.ops import backup
from kubeling.cluster.directory.intact import has_data
from tests.lab.waiting import until
from tests.support.kstore.damage import overwrite
from tests.support.kstore.fixtures import flushed

ROWS = {b'/key/%04d' % n: b'value %d' % n * 4 for n in range(0, 400, 2)} | {b'/big': b'x' * 9_000}
PAGE = os.sysconf('SC_PAGESIZE')


async def with_canary(stores: Any, members: int = 1, **options: Any) -> Any:
    """A store whose tables hold /canary between two other keys."""
    store = await stores(members, flush_ms=10, **options)
    client = await store.client()
    for key, value in ((b'/a', b'1'), (b'/canary', b'CANARY-1000'), (b'/z', b'1')):
        await client.put(key, value)
    for endpoint in store.endpoints:
        one = await store.client(endpoints=[endpoint], follow_leader=False)
        await flushed(one)
    return store


async def test_a_corrupted_value_prevents_the_start_until_the_file_is_restored(stores: Any, env: Env):
    store = await with_canary(stores)
    await store.kill(1)
    directory = store.directory / '1'
    overwrite(directory / 'state' / 'data.mdb', b'CANARY-1000', b'CANARY-9000')
    with pytest.raises(Corrupt, match=r'data\.mdb: table LOG is damaged.* remove this member and add it anew'):
        await store.start(1)
    argv = ['--data-dir', str(directory), '--listen', store.addresses[1], '--remedy', 'Run `mend 1`']
    ended = await asyncio.to_thread(subprocess.run, [sys.executable, '-m', 'kstore', *argv], capture_output=True)
    assert ended.returncode == EXIT_DAMAGED
    (line,) = ended.stderr.decode().splitlines()
    assert 'data are damaged' in line
    assert datadir.damage_note(directory, env.disk) in line
    assert datadir.damage_note(directory, env.disk).endswith('its checksum. Run `mend 1`')
    overwrite(directory / 'state' / 'data.mdb', b'CANARY-9000', b'CANARY-1000')
    await store.start(1)
    assert (await (await store.client()).get(b'/canary')).kv.value == b'CANARY-1000'
    assert not datadir.damage_note(directory, env.disk)


@pytest.mark.parametrize('change', [(b'CANARY-1000', b'CANARY-9000'), (b'/canary', b'/canarx')], ids=['value', 'key'])
@pytest.mark.parametrize('use', ['get', 'list', 'watch', 'swap', 'backup'])
async def test_damage_under_a_running_member_stops_it_and_reaches_no_client(
    stores: Any, env: Env, tmp_path: Path, change: tuple[bytes, bytes], use: str
):
    store = await with_canary(stores)
    client = await store.client()
    overwrite(store.directory / '1' / 'state' / 'data.mdb', *change)

    async def watch() -> Any:
        async with client.watch(b'/', b'0', revision=2) as stream:
            return await anext(aiter(stream))

    uses = {
        'get': lambda: client.get(b'/canary'),
        'list': lambda: client.range(b'/canary', b'/d'),
        'watch': watch,
        'swap': lambda: client.cas(b'/canary', 0, b'new'),
        'backup': lambda: backup.save(client.snapshot(), tmp_path / 'backup', env),
    }
    using = asyncio.create_task(uses[use]())
    with pytest.raises(Corrupt, match='is damaged'):
        await store.ended(1)
    using.cancel()
    with pytest.raises((StoreError, asyncio.CancelledError)):
        await using
    assert not list(tmp_path.glob('backup*'))


async def test_a_leader_finds_damage_in_unread_rows_and_the_other_members_go_on(stores: Any):
    store = await with_canary(stores, 3, hash_check_s=1)
    leader = await store.leader()
    client = await store.client()
    await until(client.status, lambda status: len(status['reaches']) == 2)
    overwrite(store.directory / str(leader) / 'state' / 'data.mdb', b'CANARY-1000', b'CANARY-9000')
    with pytest.raises(Corrupt, match='is damaged'):
        await store.ended(leader)
    assert (await client.get(b'/canary')).kv.value == b'CANARY-1000'
    await until(client.status, lambda status: leader not in status['reaches'])


async def tables(directory: Path) -> bytes:
    """A file that holds ROWS at index 3, and the same without /big at index 2."""
    engine = Engine(LmdbBackend(directory))
    for key in (*ROWS, b'/gone'):
        engine.put(Table.KEYS, key, b'earlier')
    await engine.flush(1)
    engine.delete(Table.KEYS, b'/gone')
    for key, value in ROWS.items():
        engine.put(Table.KEYS, key, value)
    engine.delete(Table.KEYS, b'/big')
    await engine.flush(2)
    engine.put(Table.KEYS, b'/big', ROWS[b'/big'])
    await engine.flush(3)
    engine.close()
    return (directory / 'data.mdb').read_bytes()


@pytest.mark.parametrize('flips', [150, 3_000])
async def test_a_flipped_bit_anywhere_in_the_tables_is_refused_or_harmless(tmp_path: Path, flips: int):
    whole = await tables(tmp_path)
    rng = random.Random(flips)
    refused = 0
    for _ in range(flips):
        data = bytearray(whole)
        within = rng.choice([rng.randrange(24), rng.randrange(160), rng.randrange(PAGE), PAGE - rng.randint(1, 64)])
        data[rng.randrange(len(data) // PAGE) * PAGE + within] ^= 1 << rng.randrange(8)
        (tmp_path / 'data.mdb').write_bytes(data)
        try:
            backend = LmdbBackend(tmp_path)
        except Corrupt:
            refused += 1
            continue
        with contextlib.closing(backend):
            expected = {2: {k: v for k, v in ROWS.items() if k != b'/big'}, 3: ROWS}[backend.applied]
            assert dict(backend.scan(Table.KEYS, b'', None)) == expected
            assert {key: backend.get(Table.KEYS, key) for key in expected} == expected
    assert flips / 10 < refused < flips


async def test_the_quick_check_accepts_no_flipped_bit_that_lmdbs_own_check_finds(tmp_path: Path):
    whole = await tables(tmp_path)
    path = tmp_path / 'data.mdb'
    rng = random.Random(1)
    accepted = 0
    with path.open('r+b', 0) as file:
        for page in range(0, len(whole), PAGE):
            nodes = int.from_bytes(whole[page + 14 : page + 16], sys.byteorder) % (PAGE - 80)  # `mp_upper` in mdb.c
            for at in (*range(page, page + 160), *range(page + nodes, page + nodes + 80)):
                os.pwrite(file.fileno(), bytes([whole[at] ^ 1 << rng.randrange(8)]), at)
                if pages.verified_digests(path) is not None:
                    accepted += 1
                    assert verify(str(path)) == [], f'byte {at}'
                os.pwrite(file.fileno(), whole[at : at + 1], at)
    assert accepted > 0


@pytest.mark.parametrize('shift', [-3, 1])
async def test_a_key_in_a_branch_that_would_mislead_a_search_prevents_the_start(tmp_path: Path, shift: int):
    data = bytearray(await tables(tmp_path))
    for page in range(0, len(data), PAGE):
        if data[page + 10] == 1:  # a branch: `MDB_page` in mdb.c
            second_node = page + int.from_bytes(data[page + 18 : page + 20], sys.byteorder)
            at = data.index(b'/key/', second_node) + len(b'/key/')
            data[at : at + 4] = b'%04d' % (int(data[at : at + 4]) + shift)
    (tmp_path / 'data.mdb').write_bytes(data)
    with pytest.raises(Corrupt, match='a search misses one of its rows'):
        LmdbBackend(tmp_path)


async def test_an_earlier_row_with_a_right_checksum_prevents_the_start(tmp_path: Path):
    await tables(tmp_path)
    with lmdb.open(str(tmp_path), max_dbs=len(rows.NAMES)) as env, env.begin(write=True) as txn:
        rows.change(txn, files.open_databases(env, txn)[Table.KEYS], [(b'/big', b'earlier')])
    with pytest.raises(Corrupt, match='not those that were written'):
        LmdbBackend(tmp_path)


async def test_sound_tables_never_need_the_slow_checks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.delattr(files, '_verify_pages')
    monkeypatch.delattr(files, '_verify_rows')
    rng = random.Random(1)
    for applied in range(30):
        layer = Layer()
        for _ in range(rng.choice([1, 2_000])):
            value = rng.choice([None, None, b'', bytes(100), bytes(rng.randrange(3 * PAGE))])
            layer.set(rng.choice([Table.KEYS, Table.LOG]), b'%0200d' % rng.randrange(2_000), value)
        with contextlib.closing(LmdbBackend(tmp_path)) as backend:
            assert backend.applied == applied
            if applied == 20:
                await backend.clear()
            await backend.write([layer], applied + 1)
            if applied == 10:
                await backend.compact()


@pytest.mark.parametrize('check', ['quick', 'slow'])
async def test_a_large_value_that_shrank_within_one_flush_is_no_damage(tmp_path: Path, monkeypatch, check: str):
    if check == 'slow':
        monkeypatch.setattr(pages, 'verified_digests', lambda file: None)
    layers = [Layer(), Layer()]
    layers[0].set(Table.SESSIONS, b'client', bytes(5 * PAGE))
    layers[1].set(Table.SESSIONS, b'client', bytes(PAGE))
    with contextlib.closing(LmdbBackend(tmp_path)) as backend:
        await backend.write(layers, 1)
    with contextlib.closing(LmdbBackend(tmp_path)) as backend:
        assert backend.get(Table.SESSIONS, b'client') == bytes(PAGE)


async def test_a_damaged_list_of_free_pages_costs_no_data(tmp_path: Path):
    data = bytearray(await tables(tmp_path))
    for meta in (0, PAGE):
        data[meta + 72] ^= 4  # the number of its entries: `MDB_meta` in mdb.c
    (tmp_path / 'data.mdb').write_bytes(data)
    with contextlib.closing(LmdbBackend(tmp_path)) as backend:
        assert (backend.applied, dict(backend.scan(Table.KEYS, b'', None))) == (3, ROWS)
    assert (tmp_path / 'data.mdb').stat().st_size < len(data)


async def test_a_scan_that_misses_rows_raises_corrupt(tmp_path: Path):
    whole = await tables(tmp_path)
    with contextlib.closing(LmdbBackend(tmp_path)) as backend, (tmp_path / 'data.mdb').open('r+b', 0) as file:
        for page in range(0, len(whole), PAGE):
            if b'value 100value' in whole[page : page + PAGE]:
                file.seek(page + 12)  # the end of its list of rows: `MDB_page` in mdb.c
                file.write((int.from_bytes(whole[page + 12 : page + 14], sys.byteorder) - 2).to_bytes(2, sys.byteorder))
        with pytest.raises(Corrupt, match='not those that were written'):
            await backend.scrub()
        with pytest.raises(Corrupt):
            await backend.clear()


@pytest.mark.parametrize('lost', ['wal', 'wal state', 'wal member', 'wal/*', 'wal/*:empty state', 'wal state member'])
async def test_a_member_that_lost_its_log_is_not_taken_for_a_new_one(stores: Any, env: Env, lost: str):
    store = await stores(1)
    await (await store.client()).put(b'/a', b'1')
    await store.kill(1)
    directory = store.directory / '1'
    for name in lost.split():
        (path,) = directory.glob(name.removesuffix(':empty'))
        shutil.rmtree(path) if path.is_dir() else path.write_bytes(b'') if ':' in name else path.unlink()
    options = {'existing': True} if lost == 'wal state member' else {}
    for _ in range(2):
        with pytest.raises(Corrupt, match='has run before, but its log is missing'):
            await store.start(1, **options)
    assert has_data(directory, env.disk) == (not options)


async def test_lost_tables_are_refilled_by_a_whole_log_and_refused_after_a_shorter_one(stores: Any, env: Env):
    store = await with_canary(stores)
    directory = store.directory / '1'
    await store.kill(1)
    shutil.rmtree(directory / 'state')
    (directory / 'member').write_bytes((directory / 'member').read_bytes().replace(b'1', b'3', 1))
    await store.start(1)
    assert (await (await store.client()).get(b'/canary')).kv.value == b'CANARY-1000'
    await store.kill(1)
    await backup.recover(directory, 1, store.addresses[1], env)  # its log begins after the tables
    (directory / 'state' / 'data.mdb').write_bytes(b'')
    with pytest.raises(Corrupt, match='the tables end at 0'):
        await store.start(1)


def test_a_directory_of_a_later_format_is_refused(tmp_path: Path, env: Env, monkeypatch: pytest.MonkeyPatch):
    with monkeypatch.context() as later:
        later.setattr(datadir, 'VERSION', datadir.VERSION + 1)
        datadir.claim_directory(tmp_path, env.disk, 1)
    with pytest.raises(Refused, match='a newer release wrote'):
        datadir.check_owner(tmp_path, env.disk, 1)


async def test_no_flipped_bit_in_a_backup_goes_unnoticed(stores: Any, env: Env, tmp_path: Path):
    path = tmp_path / 'backup'
    await backup.save((await (await with_canary(stores)).client()).snapshot(), path, env)
    whole = path.read_bytes()
    for at in range(len(whole)):
        path.write_bytes(whole[:at] + bytes([whole[at] ^ 1 << at % 8]) + whole[at + 1 :])
        with pytest.raises(Corrupt):
            backup.summarize(path)
