"""The CRI log format: written, rotated, read back."""

import asyncio
from datetime import UTC, datetime

import pytest

from knode.logs.live.container import GAP, read_log
from knode.logs.live.files import OpenFile
from knode.logs.live.records import LogOptions
from knode.runtime.disk import of_pod
from knode.runtime.shim import logs
from knode.runtime.shim.logs import LINE_BYTES_MAX, LineSplitter, LogFile
from tests.lab.waiting import WITHIN_S

NS = 1_700_000_000_123_456_789


def stamp(n: int) -> bytes:
    return b'2026-01-01T00:00:%02d.000000000Z' % n


def test_lines_carry_time_stream_and_tag():
    splitter = LineSplitter(b'stdout')
    assert splitter.feed(b'one\ntw', NS) == b'2023-11-14T22:13:20.123456789Z stdout F one\n'
    assert splitter.feed(b'o\n', NS) == b'2023-11-14T22:13:20.123456789Z stdout F two\n'
    assert splitter.end(NS) == b''


def test_a_long_line_is_cut_into_partial_records():
    splitter = LineSplitter(b'stderr')
    records = splitter.feed(b'x' * (LINE_BYTES_MAX + 5) + b'\n', NS).splitlines()
    assert [r.split(b' ', 3)[2] for r in records] == [b'P', b'F']
    assert b''.join(r.split(b' ', 3)[3] for r in records) == b'x' * (LINE_BYTES_MAX + 5)


def test_an_unfinished_last_line_is_partial():
    splitter = LineSplitter(b'stdout')
    assert splitter.feed(b'tail', NS) == b''
    assert splitter.end(NS).endswith(b' stdout P tail\n')


def test_a_full_file_is_rotated_and_the_oldest_goes(tmp_path):
    log = LogFile(str(tmp_path / '0.log'), file_bytes_max=10, files_max=3)
    for n in range(6):
        log.write(b'%d' % n * 10)
    log.close()
    assert sorted(p.name for p in tmp_path.iterdir()) == ['0.log', '0.log.1', '0.log.2']
    assert (tmp_path / '0.log').read_bytes() == b'5' * 10
    assert (tmp_path / '0.log.2').read_bytes() == b'3' * 10


async def text_of(path, ended=lambda: True, **options) -> bytes:
    return b''.join([piece async for piece in read_log(path, LogOptions(**options), ended, asyncio.Event())])


@pytest.fixture
def log(tmp_path):
    path = tmp_path / '0.log'
    old = b''.join(b'%s stdout F old%d\n' % (stamp(n), n) for n in range(3))
    (tmp_path / '0.log.1').write_bytes(old)
    path.write_bytes(b'%s stdout F a\n%s stderr F b\n%s stdout P c\n' % (stamp(10), stamp(11), stamp(12)))
    return path


@pytest.mark.parametrize(
    ('options', 'expected'),
    [
        ({}, b'a\nb\nc'),
        ({'tail_lines': 2}, b'b\nc'),
        ({'tail_lines': 99}, b'a\nb\nc'),
        ({'tail_lines': 0}, b''),
        ({'limit_bytes': 3}, b'a\nb'),
        ({'since': datetime(2026, 1, 1, 0, 0, 11, tzinfo=UTC)}, b'b\nc'),
        ({'stream': 'Stderr'}, b'b\n'),
        ({'tail_lines': 1, 'timestamps': True}, stamp(12) + b' c'),
    ],
)
async def test_log_options_select_what_is_read_from_the_live_file(log, options, expected):
    assert await text_of(log, **options) == expected


async def test_a_slow_follower_misses_no_file_that_still_exists(log):
    pieces = read_log(log, LogOptions(follow=True), lambda: True, asyncio.Event())
    assert await anext(pieces) == b'a\nb\nc'
    writer = LogFile(str(log), file_bytes_max=40)
    for n in range(4):
        writer.write(b'%s stdout F n%d\n' % (stamp(20 + n), n))
    writer.close()
    assert len(list(log.parent.iterdir())) > 3
    assert b''.join([piece async for piece in pieces]) == b'n0\nn1\nn2\nn3\n'


async def test_following_ends_with_the_container_and_survives_rotation(log):
    over = asyncio.Event()
    changed = asyncio.Event()
    got: list[bytes] = []
    options = LogOptions(follow=True, tail_lines=0)

    async def read() -> None:
        async for piece in read_log(log, options, over.is_set, changed):
            got.append(piece)  # noqa: PERF401 — the other task looks at it meanwhile

    async with asyncio.timeout(WITHIN_S), asyncio.TaskGroup() as group:
        group.create_task(read())
        await asyncio.sleep(0)
        writer = LogFile(str(log), file_bytes_max=150)
        for n in range(5):
            writer.write(b'%s stdout F n%d\n' % (stamp(20 + n), n))
            while f'n{n}'.encode() not in b''.join(got):
                await asyncio.sleep(0.001)
        writer.close()
        over.set()
        changed.set()
    assert b''.join(got) == b'n0\nn1\nn2\nn3\nn4\n'


async def test_a_log_that_nobody_has_written_to_is_followed_from_its_first_line(tmp_path):
    path = tmp_path / 'logs' / 'c' / '0.log'
    assert await text_of(path) == b''
    assert await text_of(path, follow=True) == b'', 'it ended without a word'
    over = asyncio.Event()
    changed = asyncio.Event()
    got: list[bytes] = []

    async def read() -> None:
        async for piece in read_log(path, LogOptions(follow=True), over.is_set, changed):
            got.append(piece)
            over.set()
            changed.set()

    async with asyncio.timeout(WITHIN_S), asyncio.TaskGroup() as group:
        group.create_task(read())
        while not path.exists():
            await asyncio.sleep(0)
        writer = LogFile(str(path))
        writer.write(b'%s stdout F first\n' % stamp(1))
        writer.close()
    assert got == [b'first\n']


async def test_following_the_log_of_a_removed_pod_creates_no_file(tmp_path):
    assert await text_of(tmp_path / 'gone' / 'logs' / 'c' / '0.log', ended=lambda: False, follow=True) == b''
    assert not list(tmp_path.iterdir())


def test_a_log_file_is_created_by_its_first_line(tmp_path):
    log = LogFile(str(tmp_path / 'logs' / 'c' / '0.log'))
    assert not list(tmp_path.iterdir())
    log.write(b'x')
    assert (tmp_path / 'logs' / 'c' / '0.log').read_bytes() == b'x'
    log.close()


@pytest.mark.parametrize('ns', [NS, 1_700_000_000_999_999_998])
def test_records_of_one_read_have_increasing_times(ns):
    records = LineSplitter(b'stdout').feed(b'a\n100%\n' + b'x' * (LINE_BYTES_MAX + 1) + b'\nb\n', ns).splitlines()
    stamps = [record.split()[0] for record in records]
    assert stamps == sorted(set(stamps))
    assert [len(s) for s in stamps] == [30] * 5


@pytest.mark.parametrize('line', [b'x' * 20 * LINE_BYTES_MAX, b'10%\r50%\r100%', b'', b' a  b '], ids=len)
async def test_a_line_comes_back_unchanged_with_one_timestamp(log, line):
    log.write_bytes(LineSplitter(b'stdout').feed(line + b'\n', NS))
    assert await text_of(log) == line + b'\n'
    assert await text_of(log, timestamps=True) == b'2023-11-14T22:13:20.123456789Z ' + line + b'\n'


@pytest.fixture
async def slow(tmp_path, monkeypatch):
    """A follower that has read the first line, and a function that writes more lines, each to a file of its own."""
    monkeypatch.setattr(logs, 'BACKLOG_FREE_BYTES_MIN', 0)
    path = tmp_path / 'logs' / 'c' / '0.log'
    writer = LogFile(str(path), file_bytes_max=1)

    def write(count: int) -> list[bytes]:
        for n in range(count):
            writer.write(b'%s stdout F %d\n' % (stamp(0), n))
        return [b'%d\n' % n for n in range(count)]

    first = write(1)
    pieces = read_log(path, LogOptions(follow=True), lambda: True, asyncio.Event())
    assert [await anext(pieces)] == first
    yield pieces, write
    writer.close()
    await pieces.aclose()
    assert len(list(path.parent.iterdir())) == logs.FILES_MAX, 'the backlog goes with its reader'


async def test_a_slow_follower_gets_every_line(slow):
    pieces, write = slow
    lines = write(logs.BACKLOG_FILES_MAX - 1)
    assert [piece async for piece in pieces] == lines


@pytest.mark.parametrize(('count', 'free'), [(logs.BACKLOG_FILES_MAX, 0), (10, 1 << 62)], ids=['limit', 'full disk'])
async def test_a_gap_is_reported_to_a_follower_that_is_too_far_behind(slow, monkeypatch, count, free):
    pieces, write = slow
    monkeypatch.setattr(logs, 'BACKLOG_FREE_BYTES_MIN', free)
    lines = write(count)
    assert [piece async for piece in pieces] == [f'{GAP}\n'.encode(), *lines[-logs.FILES_MAX :]]


async def test_a_slow_follower_does_not_get_the_pod_evicted(slow, tmp_path):
    _, write = slow
    write(logs.FILES_MAX)
    before = of_pod(tmp_path, ['c'], [])
    write(20)
    assert of_pod(tmp_path, ['c'], []) == before


@pytest.mark.parametrize('lines', [0, 1, 2])
async def test_a_tail_has_no_more_lines_although_the_container_writes_meanwhile(tmp_path, monkeypatch, lines):
    path = tmp_path / '0.log'
    path.write_bytes((stamp(0) + b' stdout F old\n') * 3)
    seek_tail = OpenFile.seek_tail

    def seek_and_write(file, count):
        seek_tail(file, count)
        with path.open('ab') as output:
            output.write(stamp(1) + b' stdout F new\n')

    monkeypatch.setattr(OpenFile, 'seek_tail', seek_and_write)
    assert await text_of(path, tail_lines=lines) == b'old\n' * lines
