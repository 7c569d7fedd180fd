"""Files of snapshots in etcd's format, whole and damaged."""

import hashlib
import io
import random
from pathlib import Path

import pytest

from kcore.env import Env
from kstore.engine.layers import Engine, Table
from kstore.engine.memory import MemoryBackend
from kstore.errors import Corrupt
from kstore.etcdfile import bolt, rows
from kstore.model import NO_END, KeyValue, RangeQuery
from kstore.ops import backup
from kstore.state.auth import Accounts, Permission, User
from kstore.state.fsm import StoreFsm
from kstore.state.transfer import StoreContents, fill_engine


def database(contents: StoreContents) -> bytes:
    writer = bolt.BoltWriter()
    body = b''.join(page.encode() for page in writer.body(rows.buckets(contents)))
    return writer.head() + body


def sample(count: int) -> StoreContents:
    versions = [(0, KeyValue(b'k%d' % (n % 9), bytes(n * 7), 2, n, n % 5, n % 2)) for n in range(2, count)]
    accounts = Accounts(True, 3, {'u': User(b'hash', ('r',))}, {'r': (Permission(0, b'a', b'b'),)})
    return StoreContents(count, 4, versions, [(1, 60, 60), (-5, 9, 9)], accounts)


def test_accounts_are_read_as_they_were_written():
    written = sample(5)
    assert rows.contents(bolt.Reader(io.BytesIO(database(written)))).auth == written.auth


@pytest.mark.parametrize('count', [0, 1, 2, 3, 4, 5, 9, 10, 11, 63, 200])
def test_a_tree_of_any_height_is_read_as_it_was_written(count: int):
    written = [(b'%01500d' % n, bytes(n * 40)) for n in range(count)]
    writer = bolt.BoltWriter()
    pages = [page.encode() for page in writer.body({b'b': written})]
    assert all(int.from_bytes(page[10:12], 'little') >= 2 for page in pages if page[8] == 1)
    reader = bolt.Reader(io.BytesIO(b''.join([writer.head(), *pages])))
    assert list(reader.rows(b'b')) == written
    assert reader.last_key(b'b') == (written[-1][0] if written else None)


@pytest.mark.parametrize(
    ('places', 'is_taken'),
    [
        ([(2, 0), (2, 1), (3, 0)], True),
        ([(1, 0), (1, 2**32 - 1)], True),
        ([(2, 0), (2, 0)], False),
        ([(2, 1), (2, 0)], False),
        ([(3, 0), (2, 1)], False),
        ([(0, 1)], False),
        ([(2, -1)], False),
        ([(2, 2**32)], False),
    ],
)
async def test_each_write_needs_a_place_after_that_of_the_one_before(places: list[tuple[int, int]], is_taken: bool):
    versions = [(sub, KeyValue(b'k%d' % n, b'v', mod, mod, 1, 0)) for n, (mod, sub) in enumerate(places)]
    filling = fill_engine(Engine(MemoryBackend()), StoreContents(3, 0, versions), 1)
    if is_taken:
        assert await filling == len(places)
    else:
        with pytest.raises(Corrupt, match=f'revision {places[-1][0]} is out of order or malformed'):
            await filling


async def test_a_file_with_any_damage_is_refused_or_gives_a_store_that_loads():
    rng = random.Random(30)
    whole = database(sample(60))
    refused = 0
    used = [at for at, byte in enumerate(whole) if byte]
    for _ in range(300):
        data = bytearray(whole)
        for at in rng.sample(used, rng.randint(1, 3)):
            data[at + rng.choice((0, 0, 1, 3))] = rng.choice((0, 1, 2, 0x7F, 0xFF, rng.randrange(256)))
        engine = Engine(MemoryBackend())
        try:
            reader = bolt.Reader(io.BytesIO(data[: rng.choice((None,) * 9 + (rng.randrange(len(data)),))]))
            await fill_engine(engine, rows.contents(reader), 1)
        except Corrupt:
            refused += 1
        else:
            store = StoreFsm(engine).store
            store.sweep()
            store.range(RangeQuery(b'\0', NO_END))
    assert 100 < refused < 300


def test_a_tree_that_contains_itself_is_refused():
    data = bytearray(database(sample(60)))
    branch = next(at for at in range(0, len(data), bolt.PAGE_BYTES) if data[at + 8] == 1)
    data[branch + 24 : branch + 32] = data[branch : branch + 8]
    with pytest.raises(Corrupt, match='has a loop'):
        list(rows.contents(bolt.Reader(io.BytesIO(data))).versions)


async def test_a_restore_that_fails_can_be_repeated(env: Env, tmp_path: Path):
    file = tmp_path / 'file'
    directory = tmp_path / 'new'
    whole = database(sample(60))
    late_damage = whole.replace(b'\n\x02k5\x10\x02\x18\x3b', b'\n\x02k5\x10\x02\x18\x3a')
    cases = [
        (whole, 'needs --skip-hash-check'),
        (whole + bytes(32), 'checksum does not match'),
        (late_damage + hashlib.sha256(late_damage).digest(), 'revision 59 is malformed'),
    ]
    for data, said in cases:
        file.write_bytes(data)
        with pytest.raises(Corrupt, match=said):
            await backup.restore(file, directory, (1,), env)
    file.write_bytes(whole)
    assert (await backup.restore(file, directory, (1,), env, check_hash=False, bump=100)).revision == 159


@pytest.mark.parametrize(
    'kv', [(b'', b'v', 2, 2, 1, 0), (b'a', b'v', 3, 2, 1, 0), (b'a', b'v', -1, 2, 1, 0), (b'a', b'v', 2, 2, -1, 0)]
)
async def test_a_write_without_a_key_or_with_impossible_numbers_fills_no_store(kv):
    with pytest.raises(Corrupt, match='revision 2 is out of order or malformed'):
        await fill_engine(Engine(MemoryBackend()), StoreContents(3, 0, [(0, kv)]), 1)


async def test_an_imported_key_has_the_lease_and_the_history_of_its_versions():
    versions = [
        (b'again', b'1', 2, 2, 1, 7),
        (b'again', b'', 0, 3, 0, 0),
        (b'again', b'2', 4, 4, 1, 0),
        (b'moved', b'1', 5, 5, 1, 7),
        (b'moved', b'2', 5, 6, 2, 8),
        (b'gone', b'1', 7, 7, 1, 8),
        (b'gone', b'', 0, 8, 0, 0),
    ]
    engine = Engine(MemoryBackend())
    await fill_engine(engine, StoreContents(8, 0, [(0, kv) for kv in versions], [(7, 60, 60), (8, 60, 60)]), 1)
    store = StoreFsm(engine).store
    assert [list(store.leased(lease)) for lease in (7, 8, 0)] == [[], [b'moved'], []]
    assert [key for key, _ in engine.scan(Table.DEAD)] == [b'gone']
    assert [change.is_put for change in store.versions(b'again', 1)] == [True, False, True]
    totals = [store.range(RangeQuery(b'\0', NO_END, revision=revision)).total for revision in range(1, 9)]
    assert totals == [0, 1, 0, 1, 2, 2, 3, 2]


def test_the_summary_of_a_file_without_a_checksum_is_given_only_on_request_and_counts_live_keys(tmp_path: Path):
    versions = [(b'a', b'1', 2, 2, 1, 0), (b'b', b'1', 3, 3, 1, 0), (b'c', b'1', 4, 4, 1, 0), (b'a', b'', 0, 5, 0, 0)]
    file = tmp_path / 'file'
    size = file.write_bytes(database(StoreContents(5, 0, [(0, kv) for kv in versions], [(7, 60, 60)])))
    with pytest.raises(Corrupt, match='needs --skip-hash-check'):
        backup.summarize(file)
    assert backup.summarize(file, check_hash=False) == backup.BackupSummary(1, 5, 2, 1, 4, size)
