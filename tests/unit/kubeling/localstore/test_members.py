"""What a power cut may take from a member, and which of its ends are reported."""

import random
import signal
from contextlib import closing
from types import SimpleNamespace

import pytest

from kubeling.localstore.member import POWER_FAILS, Controls, _Disk
from kubeling.localstore.members import Member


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
    member.log.write_text('first\nlast\n')
    assert [member.is_running(), member.is_running()] == [code is None] * 2
    assert member.deaths == deaths
