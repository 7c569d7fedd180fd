"""The lock and the identity of a member's data directory."""

import contextlib
import errno
import os
import random
import zlib
from pathlib import Path

import lmdb
import pytest
from structlog.testing import capture_logs

from kcore.sim import SimDisk
from kstore import server
from kstore.config import StoreConfig
from kstore.datadir import (
    NO_OWNER,
    OWNER,
    VERSION,
    check_owner,
    claim_directory,
    damage_note,
    lock_directory,
    note_damage,
)
from kstore.engine.disk import LmdbBackend
from kstore.engine.layers import Engine, Table
from kstore.errors import Corrupt, Refused
from kstore.raft.messages import ConfState, Entry, HardState
from kstore.replication.wal import Wal, has_log
from tests.support.ports import free_port


def test_a_data_directory_is_locked_by_one_process_at_a_time(tmp_path: Path):
    with lock_directory(tmp_path), pytest.raises(Refused, match=f'process {os.getpid()}'), lock_directory(tmp_path):
        pass
    with lock_directory(tmp_path):
        pass


def test_the_owner_of_a_data_directory_can_claim_it_on_a_full_disk(tmp_path: Path):
    disk = SimDisk(random.Random(1))
    disk.capacity = 0
    claim_directory(tmp_path, disk, 3)
    disk.capacity = None
    claim_directory(tmp_path, disk, 3)
    disk.capacity = disk.used
    claim_directory(tmp_path, disk, 3)
    with pytest.raises(Refused, match='member 3'):
        check_owner(tmp_path, disk, 4)


async def test_tables_that_were_cut_short_are_refused_instead_of_ending_the_process(tmp_path: Path):
    engine = Engine(LmdbBackend(tmp_path))
    for n in range(20_000):
        engine.put(Table.META, b'%d' % n, b'x' * 100)
    await engine.flush(7)
    engine.close()
    file = tmp_path / 'data.mdb'
    whole = file.read_bytes()
    for share in (0.3, 0.6, 0.9):
        file.write_bytes(whole[: int(len(whole) * share)])
        with pytest.raises(Corrupt, match='cannot be opened'):
            LmdbBackend(tmp_path)
    file.write_bytes(whole)
    LmdbBackend(tmp_path).close()


@pytest.mark.parametrize('evidence', ['owner', 'tables', 'flag'])
async def test_a_member_that_has_run_before_does_not_start_without_its_log(tmp_path: Path, env, evidence: str):
    def ready(*_):
        raise AssertionError('the member serves')

    if evidence == 'owner':
        claim_directory(tmp_path, env.disk, 1)
    elif evidence == 'tables':
        (tmp_path / 'state').mkdir()
    config = StoreConfig(data_dir=tmp_path, listen=f'127.0.0.1:{free_port()}', existing=evidence == 'flag')
    with pytest.raises(server.Unusable, match='has run before, but its log is missing'):
        await server.run(config, env, ready)


def test_tables_of_the_first_format_are_converted_whole_also_if_they_hold_megabytes(tmp_path: Path):
    records = [(b'%d' % n, bytes([n]) * 500_000) for n in range(4)]
    with lmdb.open(str(tmp_path), map_size=1 << 23, max_dbs=len(Table), sync=False) as old:
        tables = {table: old.open_db(table.name.lower().encode()) for table in Table}
        with old.begin(write=True, db=tables[Table.META]) as txn:
            for key, value in (*records, (b'\xffapplied', (7).to_bytes(8, 'big'))):
                txn.put(key, value)
    with contextlib.closing(LmdbBackend(tmp_path)) as converted:
        assert list(converted.scan(Table.META, b'', None)) == records


@pytest.mark.parametrize('filled', [None, *Table])
def test_tables_without_a_summary_or_an_applied_index_are_converted_only_if_they_are_empty(tmp_path: Path, filled):
    with lmdb.open(str(tmp_path), max_dbs=len(Table), sync=False) as old:
        tables = {table: old.open_db(table.name.lower().encode()) for table in Table}
        if filled is not None:
            with old.begin(write=True, db=tables[filled]) as txn:
                txn.put(b'key', b'value')
    if filled is None:
        with contextlib.closing(LmdbBackend(tmp_path)) as converted:
            assert [row for table in Table for row in converted.scan(table, b'', None)] == []
    else:
        before = (tmp_path / 'data.mdb').read_bytes()
        with pytest.raises(Corrupt, match='the summary of the tables is missing'):
            LmdbBackend(tmp_path).close()
        assert (tmp_path / 'data.mdb').read_bytes() == before


def owner_file(member: int, version: int = VERSION) -> bytes:
    text = b'%d in format %d, which is new' % (member, version)
    return b'%s [%08x]\n' % (text, zlib.crc32(text))


@pytest.mark.parametrize(
    ('text', 'refusal'),
    [
        (owner_file(3), ''),
        (owner_file(NO_OWNER), ''),
        (owner_file(4), 'holds the data of member 4, not of 3'),
        (owner_file(3, VERSION + 1), 'a newer release wrote'),
        (b'3\n', ''),
        (b'4\n', 'holds the data of member 4, not of 3'),
        # A flipped bit must not make a member's own directory another's, or a newer release's.
        (owner_file(3).replace(b'3 in', b'7 in'), ''),
        (owner_file(3).replace(b'format ', b'format 9'), ''),
        (b'', ''),
    ],
)
def test_only_an_undamaged_owner_file_keeps_a_member_out(tmp_path: Path, text: bytes, refusal: str):
    disk = SimDisk(random.Random(1))
    disk.replace(tmp_path / OWNER, text)
    with pytest.raises(Refused, match=refusal) if refusal else contextlib.nullcontext():
        check_owner(tmp_path, disk, 3)


def test_the_last_note_of_damage_is_kept(tmp_path: Path):
    disk = SimDisk(random.Random(1))
    assert damage_note(tmp_path, disk) == ''
    for text in ('the log is damaged', 'the tables are damaged'):
        note_damage(tmp_path, disk, text)
        assert damage_note(tmp_path, disk) == text


def test_an_empty_file_of_tables_is_begun_anew(tmp_path: Path):
    (tmp_path / 'data.mdb').touch()
    with contextlib.closing(LmdbBackend(tmp_path)) as tables:
        assert (tables.applied, list(tables.scan(Table.KEYS, b'', None))) == (0, [])


def test_a_users_key_with_the_name_of_the_applied_index_survives_the_conversion(tmp_path: Path):
    with lmdb.open(str(tmp_path), max_dbs=len(Table), sync=False) as old:
        tables = {table: old.open_db(table.name.lower().encode()) for table in Table}
        with old.begin(write=True) as txn:
            txn.put(b'\xffapplied', (7).to_bytes(8, 'big'), db=tables[Table.META])
            txn.put(b'\xffapplied', b'place', db=tables[Table.KEYS])
    with contextlib.closing(LmdbBackend(tmp_path)) as converted:
        assert converted.applied == 7
        assert [(table, *row) for table in Table for row in converted.scan(table, b'', None)] == [
            (Table.KEYS, b'\xffapplied', b'place')
        ]


def test_a_log_counts_only_if_its_first_record_is_sound(tmp_path: Path):
    disk = SimDisk(random.Random(1))
    assert not has_log(tmp_path, disk)
    Wal(tmp_path, disk).open(ConfState((1,)))
    assert has_log(tmp_path, disk)
    disk.damage(tmp_path / disk.listdir(tmp_path)[0], 10)
    assert not has_log(tmp_path, disk)


def test_a_failing_disk_under_the_next_segment_of_the_log_is_not_taken_for_a_full_one(tmp_path: Path, monkeypatch):
    def fail(*_, **__):
        raise OSError(errno.EIO, 'bad disk')

    disk = SimDisk(random.Random(1))
    wal = Wal(tmp_path, disk, segment_bytes=2_000)
    wal.open(ConfState((1,)))
    monkeypatch.setattr(disk, 'open_append', fail)
    wal.append(HardState(1, 1, 0), [Entry(1, 1, 0, random.Random(1).randbytes(1_500))])
    with pytest.raises(OSError, match='bad disk'):
        wal.flush()


@pytest.mark.parametrize(('text', 'is_damaged'), [(b'', False), (b'3\n', False), (owner_file(3), False), (b'3', True)])
def test_only_a_damaged_owner_file_is_logged(tmp_path: Path, text: bytes, is_damaged: bool):
    disk = SimDisk(random.Random(1))
    disk.replace(tmp_path / OWNER, text)
    with capture_logs() as logs:
        check_owner(tmp_path, disk, 3)
    assert [line['file'] for line in logs] == ([str(tmp_path / OWNER)] if is_damaged else [])
