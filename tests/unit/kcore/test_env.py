"""The real disk and network behind `Env`."""

import asyncio
import contextlib
import errno
import os
import threading
from pathlib import Path

import pytest

from kcore.env import Env
from kcore.env import disk as files

ENV = Env.real()


@pytest.mark.parametrize('env', [ENV, Env.sim(0)], ids=['real', 'simulated'])
def test_a_file_is_read_up_to_its_limit_and_refused_beyond(env: Env, tmp_path: Path) -> None:
    env.disk.mkdir(tmp_path)
    env.disk.replace(tmp_path / 'f', bytes(100_000))
    assert env.disk.read(tmp_path / 'f', 100_000) == bytes(100_000)
    with pytest.raises(files.FileTooLarge, match='/f is larger than 99999 bytes'):
        env.disk.read(tmp_path / 'f', 99_999)


def test_an_endless_file_is_refused_by_default() -> None:
    with pytest.raises(files.FileTooLarge, match='/dev/zero is larger than 64 MiB'):
        ENV.disk.read(Path('/dev/zero'))


def test_a_pipe_is_read_for_one_byte_beyond_the_limit() -> None:
    reading, writing = os.pipe()
    os.write(writing, bytes(15))
    with open(reading, 'rb') as pipe, open(writing, 'wb'):
        with pytest.raises(files.FileTooLarge):
            files.read_whole(pipe, 'the pipe', 10)
        assert len(pipe.read1()) == 4


def test_overwrite_keeps_the_file_only_if_one_sector_holds_the_whole_change(tmp_path: Path) -> None:
    target = tmp_path / 'state'
    ENV.disk.overwrite(target, b'old')
    within = [(b'new', True), (b'no', False), (b'a' * 512, False), (b'b' * 512, True)]
    for data, is_in_place in [*within, (b'a' * 513, False), (b'b' * 513, False)]:
        before = target.stat().st_ino
        ENV.disk.overwrite(target, data)
        assert target.read_bytes() == data
        assert (target.stat().st_ino == before) == is_in_place


def test_replace_is_atomic_and_leaves_no_temporary_file(tmp_path: Path) -> None:
    target = tmp_path / 'f'
    ENV.disk.replace(target, b'old')
    ENV.disk.replace(target, b'new')
    assert target.read_bytes() == b'new'
    assert os.listdir(tmp_path) == ['f']


def test_the_directory_entry_of_a_new_file_is_synced_before_the_call_returns(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[Path] = []
    monkeypatch.setattr(files, '_sync_directory', synced.append)
    ENV.disk.replace(tmp_path / 'f', b'x')
    ENV.disk.rename(tmp_path / 'f', tmp_path / 'g')
    ENV.disk.open_append(tmp_path / 'log').close()
    ENV.disk.open_append(tmp_path / 'log').close()
    assert synced == [tmp_path] * 3
    ENV.disk.mkdir(tmp_path / 'a' / 'b')
    assert synced[3:] == [tmp_path, tmp_path / 'a']


def test_an_append_file_grows_survives_reopening_and_can_be_cut(tmp_path: Path) -> None:
    file = ENV.disk.open_append(tmp_path / 'log', preallocate=4096)
    file.append(b'hello ')
    file.append(b'world')
    file.sync()
    file.close()
    again = ENV.disk.open_append(tmp_path / 'log')
    assert again.size == 11
    again.truncate(5)
    again.append(b'!')
    again.close()
    assert ENV.disk.read(tmp_path / 'log') == b'hello!'


async def test_a_quick_disk_is_synced_inline_until_its_first_slow_sync(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    took = 0.001
    clock = iter(range(1 << 20))
    monkeypatch.setattr(files.time, 'perf_counter', lambda: (next(clock) + 1) // 2 * took)  # each call takes `took`
    disk = files.RealDisk()
    loop_thread = threading.get_ident()
    threads = [await disk.sync_soon(threading.get_ident) for _ in range(files.QUICK_CALLS + 1)]
    assert loop_thread not in threads[:-1]
    assert threads[-1] == loop_thread
    took = 10.0
    assert await disk.sync_soon(threading.get_ident) == loop_thread  # nobody knew yet
    assert await disk.sync_soon(threading.get_ident) != loop_thread


async def test_a_disk_stays_quick_after_one_slow_sync_but_not_after_two_in_a_row(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    took = 0.001
    now = 0.0

    def perf_counter() -> float:
        nonlocal now
        now += took / 2
        return now

    monkeypatch.setattr(files.time, 'perf_counter', perf_counter)
    disk = files.RealDisk()
    loop_thread = threading.get_ident()

    async def threads(calls: int, each_s: float) -> set[bool]:
        nonlocal took
        took = each_s
        return {await disk.sync_soon(threading.get_ident) == loop_thread for _ in range(calls)}

    assert await threads(files.QUICK_CALLS, 0.001) == {False}
    for _ in range(5):
        assert await threads(files.SLOW_CALLS, 0.001) == {True}
        assert await threads(1, 0.03) == {True}
    assert await threads(1, 0.03) == {True}  # nobody knew yet
    assert await threads(files.SLOW_CALLS, 0.001) == {False}
    assert await threads(2 * files.SLOW_CALLS, 0.001) == {True}


async def test_a_disk_is_not_slow_because_the_processor_was_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    now = waited = 0.0
    took = 0.001
    of_it_waited = 0.0

    def perf_counter() -> float:
        nonlocal now, waited
        now += took
        waited += of_it_waited / 2
        return now

    monkeypatch.setattr(files.time, 'perf_counter', perf_counter)
    monkeypatch.setattr(files, 'run_queue_s', lambda: waited)
    disk = files.RealDisk()
    for _ in range(files.QUICK_CALLS):
        await disk.sync_soon(threading.get_ident)
    assert disk.quick
    took = 10.0
    of_it_waited = 9.999
    for _ in range(10 * files.SLOW_CALLS):
        disk.sync_now(threading.get_ident)
    assert disk.quick
    assert disk.last_sync_s == pytest.approx(0.001)
    of_it_waited = 9.9
    disk.sync_now(threading.get_ident)
    assert not disk.quick


def test_run_queue_time_is_measured_where_the_system_reports_it() -> None:
    before = ENV.processes.run_queue_s()
    assert before >= 0
    assert ENV.processes.run_queue_s() - before < 1


def test_preallocation_keeps_the_size(tmp_path: Path) -> None:
    file = ENV.disk.open_append(tmp_path / 'log', preallocate=1 << 20)
    assert file.size == 0
    assert (tmp_path / 'log').stat().st_size == 0
    file.close()


def test_a_file_with_a_reservation_holds_zeros_ahead_of_its_data_until_it_is_closed(tmp_path: Path) -> None:
    path = tmp_path / 'log'
    reserved = 2 * files.AHEAD_BYTES
    file = ENV.disk.open_append(path, preallocate=reserved)
    written = b''
    sizes = set()
    while len(written) < reserved + 1000:
        data = b'%d' % len(written) * 100
        file.append(data)
        file.sync()
        written += data
        found = path.read_bytes()
        sizes.add(len(found))
        assert file.size == len(written)
        assert found.rstrip(b'\0') == written
    assert len(sizes) < 10, 'most writes changed nothing but content'
    assert len(path.read_bytes()) == len(written), 'nothing is written ahead beyond the reservation'
    file.close()
    assert path.read_bytes() == written
    again = ENV.disk.open_append(path, preallocate=2 * len(written))
    again.append(b'more')
    assert path.stat().st_size > len(written) + 4
    again.truncate(len(written) + 2)
    again.append(b'!')
    again.close()
    assert path.read_bytes() == written + b'mo!'


def test_a_missing_directory_lists_as_empty_and_is_made_with_its_parents(tmp_path: Path) -> None:
    deep = tmp_path / 'a' / 'b'
    assert ENV.disk.listdir(deep) == []
    ENV.disk.mkdir(deep)
    ENV.disk.mkdir(deep)
    assert deep.is_dir()


async def test_offload_runs_on_another_thread_and_passes_its_error_back() -> None:
    def fail() -> None:
        raise OSError('no')

    assert await ENV.disk.offload(lambda: 7) == 7
    with pytest.raises(OSError, match='no'):
        await ENV.disk.offload(fail)


@pytest.mark.both_loops
async def test_a_taken_port_is_an_error_with_the_address_in_it() -> None:
    server = await ENV.net.listen(asyncio.Protocol, '127.0.0.1', 0)
    with pytest.raises(OSError, match=str(server.address[1])):
        await ENV.net.listen(asyncio.Protocol, '127.0.0.1', server.address[1])
    server.close()


@pytest.mark.parametrize(('first', 'second'), [(True, True), (True, False), (False, True), (False, False)])
async def test_a_port_is_bound_twice_only_if_both_share_it(first: bool, second: bool) -> None:
    [holder] = await ENV.net.bind('127.0.0.1', 0, shared=first)
    with contextlib.closing(holder):
        try:
            [other] = await ENV.net.bind(*holder.address, shared=second)
        except OSError as e:
            outcome = e.errno
        else:
            outcome = other.address
            other.close()
        assert outcome == (holder.address if first and second else errno.EADDRINUSE)


def test_a_file_that_cannot_be_looked_at_is_not_taken_for_a_missing_one(tmp_path):
    disk = Env.real().disk
    assert not disk.exists(tmp_path / 'a' / 'b')
    with pytest.raises(OSError, match='too long'):
        disk.exists(tmp_path / ('a' * 300))
