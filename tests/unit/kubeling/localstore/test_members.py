"""What a power cut may take from a member, and which of its ends are reported."""

import random
import resource
import signal
from contextlib import closing
from types import SimpleNamespace

import pytest

from kcore.env import Env
from kstore.config import StoreConfig
from kubeling.localstore.member import POWER_FAILS, Controls, _Disk
from kubeling.localstore.members import Member, Members


@pytest.fixture
def disk(tmp_path):
    before = signal.getsignal(POWER_FAILS)
    yield _Disk(Controls(tmp_path / 'controls'))
    signal.signal(POWER_FAILS, before)


@pytest.mark.parametrize(
    ('note', 'syncs', 'kept'),
    [
        (None, False, b'before'),
        ('', False, b'before'),  # the member was killed while it made the note
        ('{size:016d} {file}', False, b'be'),  # it was killed before its sync
        ('{size:016d} {file}', True, b'before and after'),
        (None, True, b'before and after'),
    ],
)
def test_a_power_cut_reaches_back_to_the_last_sync_that_is_known(disk, tmp_path, note, syncs, kept):
    path = tmp_path / 'log'
    path.write_bytes(b'before')
    if note is not None:
        disk.controls.note_of(path).write_text(note.format(size=2, file=path))
    with closing(disk.open_append(path)) as file:
        file.append(b' and after')
        if syncs:
            file.sync()
    assert disk.controls.lose_unsynced(random.Random(0)) == len(b'before and after') - len(kept)
    assert path.read_bytes().startswith(kept)


@pytest.mark.parametrize('zeros_ahead', [0, 3000])
def test_a_power_cut_leaves_a_synced_file_as_it_is(tmp_path, zeros_ahead):
    controls = Controls(tmp_path / 'controls')
    path = tmp_path / 'log'
    path.write_bytes(content := b's' * 700 + bytes(zeros_ahead))
    for seed in range(20):
        controls.note_of(path).write_text(f'700 {path}')
        assert controls.lose_unsynced(random.Random(seed)) == 0
        assert path.read_bytes() == content


@pytest.mark.parametrize(
    ('code', 'damaged', 'deaths'),
    [
        (None, False, []),
        (None, True, []),
        (0, False, ['member 4 ended by itself with 0: last']),
        (-9, False, ['member 4 ended by itself with -9: last']),
        (1, True, []),
    ],
)
def test_the_end_of_a_member_is_noted_once_unless_it_was_damaged_on_purpose(tmp_path, code, damaged, deaths):
    member = Member(1, 4, ('127.0.0.1', 0), tmp_path, process=SimpleNamespace(poll=lambda: code), damaged=damaged)
    member.log.write_bytes(b'first, not UTF-8: \xff\nlast\n')
    assert [member.is_running(), member.is_running()] == [code is None] * 2
    assert member.deaths == deaths


def test_a_power_cut_passes_over_an_empty_note_and_a_deleted_file(tmp_path):
    controls = Controls(tmp_path / 'controls')
    controls.note_of(tmp_path / 'new').write_text('')
    controls.note_of(tmp_path / 'deleted').write_text(f'0 {tmp_path}/deleted')
    assert controls.lose_unsynced(random.Random(0)) == 0


def test_a_sync_after_the_power_has_failed_waits_and_saves_nothing(disk, tmp_path, monkeypatch):
    def be_killed():
        raise SystemExit

    monkeypatch.setattr(signal, 'pause', be_killed)
    with closing(disk.open_append(tmp_path / 'log')) as file:
        file.append(b'lost')
        signal.getsignal(POWER_FAILS)(POWER_FAILS, None)
        with pytest.raises(SystemExit):
            file.sync()
    assert disk.controls.lose_unsynced(random.Random(0)) == len(b'lost')


def test_a_member_reads_the_settings_that_its_parent_has_made_last(disk, monkeypatch):
    limits = {}
    monkeypatch.setattr(resource, 'setrlimit', limits.__setitem__)
    disk.controls.apply_to(disk)
    assert (disk.controls.clock_offset_s(), disk.sync_delay_s, limits) == (0, 0, {})
    parent = Controls(disk.controls.directory)
    for amount in (7, 2):
        parent.set_clock(-amount)
        parent.set_sync_delay(amount / 4)
        parent.set_file_limit(amount * 1000)
    disk.controls.apply_to(disk)
    _, hard = resource.getrlimit(resource.RLIMIT_FSIZE)
    assert (disk.controls.clock_offset_s(), disk.sync_delay_s) == (-2, 0.5)
    assert limits == {resource.RLIMIT_FSIZE: (2000, hard)}


def test_only_a_running_member_has_a_pid_and_takes_signals(tmp_path):
    signals = []
    member = Member(2, 2, ('127.0.0.1', 0), tmp_path, process=SimpleNamespace(pid=77, send_signal=signals.append))
    member.freeze()
    assert member.pid == 77
    member.process = None
    member.thaw()
    assert signals == [signal.SIGSTOP]
    with pytest.raises(AssertionError, match='store-2 is not running'):
        _ = member.pid


def test_a_founder_starts_the_store_and_a_replacement_joins_it(tmp_path):
    store = Members(Env.real(), tmp_path, 2)
    store.members[1].id = 3
    lines = [store.argv(member) for member in store.members]
    store.end()
    assert [line[1:3] for line in lines] == [['-m', 'kstore']] * 2
    configs = [StoreConfig.load(line[3:], prog='kstore') for line in lines]
    assert [(one.id, one.data_dir.name, one.join) for one in configs] == [(1, 'store-1', False), (3, 'store-3', True)]


def test_a_power_cut_takes_what_was_written_after_a_truncation(disk, tmp_path):
    path = tmp_path / 'file'
    path.write_bytes(b'before')
    with closing(disk.open_append(path)) as file:
        file.truncate(2)
        file.append(b'new')
    assert disk.controls.lose_unsynced(random.Random(0)) == len(b'new')
