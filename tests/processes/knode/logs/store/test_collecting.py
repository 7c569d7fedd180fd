"""Each line is stored once, and the store stays within its bounds."""

import asyncio
import contextlib
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from kcore.tasks import start_detached, stop
from knode.logs.store.source import GAP
from tests.support.knode.logs.store.fixtures import HOUR, Node, numbers
from tests.support.paths import ROOT


async def test_a_burst_over_more_rotations_than_the_shim_keeps_is_stored(node: Node):
    node.run('a', file_bytes_max=100)
    for n in range(90):
        node.print(n)
    assert await node.lines() == numbers(90)
    assert len(os.listdir(node.root / 'pods/a/logs/main')) == 5


async def test_restarts_between_writes_and_rotations_lose_and_repeat_nothing(node: Node):
    node.run('a', file_bytes_max=200)
    rng = random.Random(1)
    written = 0
    for _ in range(20):
        await node.collector.close()
        for _ in range(rng.randrange(1, 9)):
            node.print(written, stream=rng.choice([b'stdout', b'stderr']))
            written += 1
        node.start()
        for _ in range(2):
            await node.collector.current()
    assert await node.lines() == numbers(written)


async def test_files_that_rotate_away_while_the_agent_is_down_are_reported(node: Node):
    node.run('a', file_bytes_max=1)
    node.print(0)
    await node.search()
    await node.collector.close()
    for n in range(1, 20):
        node.print(n)
    node.start()
    assert sorted(await node.lines()) == ['0', *numbers(15, 20), GAP.decode()]


async def test_a_pod_deleted_an_hour_ago_is_found_with_its_unfinished_last_line(node: Node):
    node.print('first', 'x' * 16384, end='')
    await node.collector.finish(node.root / 'pods/a')
    node.logs.pop('a').close()
    shutil.rmtree(node.root / 'pods/a')
    await node.restart()
    assert await node.lines('{a_io_app="web"}') == ['first', 'x' * 16384]


async def test_a_half_removed_log_is_not_stored_again(node: Node):
    node.run('a', file_bytes_max=1)
    for n in range(3):
        node.print(n)
    await node.collector.finish(node.root / 'pods/a')
    os.unlink(node.logs['a'].path)
    await node.restart()
    assert await node.lines() == numbers(3)


async def test_a_long_line_is_joined_across_other_output_and_a_restart(node: Node):
    node.print('x' * 20_000, end='')
    node.print('between', stream=b'stderr')
    assert await node.lines() == ['between']
    await node.restart()
    node.print('y', 'z' * 300_000)
    assert await node.lines() == ['x' * 20_000 + 'y', 'between', 'z' * 262_144, 'z' * 37_856]


async def test_garbage_in_a_file_is_skipped_and_any_bytes_in_a_line_are_kept(node: Node):
    node.print('a\r\0\udcff', '')
    node.logs['a'].write(b'\n' + bytes(600_000) + b'\nshort\n9999-99-99T99:99:99.999999999Z stdout F never\n')
    node.print('last')
    assert await node.lines() == ['a\r\0\ufffd', '', 'last']


async def test_logs_are_polled_without_inotify(node: Node, monkeypatch):
    monkeypatch.setattr('knode.node.linux.inotify.DirectoryAlarms.arm', lambda *_: False)
    for n in range(3):
        node.print(n)
        assert await node.lines() == numbers(n + 1)


async def test_an_unreadable_log_does_not_hold_up_the_others(node: Node):
    (node.root / 'pods/b/logs/main/0.log').mkdir(parents=True)
    node.collector.follow(node.root / 'pods/b/logs/main/0.log', dict)
    node.print('fine')
    assert await node.lines() == ['fine']
    assert 'Is a directory' in node.events['LogStoreFailed']


async def test_no_database_is_created_while_containers_write_nothing(node: Node):
    node.run('a')
    await node.collector.finish(node.root / 'pods/a')
    assert await node.collector.current() is None
    assert os.listdir(node.root) == ['pods']


async def write_megabytes(node: Node, count: int) -> None:
    """Write lines that take this many megabytes after compression."""
    for n in range(count * 10):
        node.print(f'mark {n}', *(os.urandom(5000).hex() for _ in range(20)))
        await node.collector.current()


async def test_the_oldest_lines_are_dropped_at_the_size_limit_and_a_search_says_so(node: Node):
    await node.restart(size=1 << 20)
    await write_megabytes(node, 2)
    assert node.collector.store.size() <= 1 << 20
    assert await node.lines('{} |= "mark"') == [f'mark {n}' for n in range(11, 20)]
    assert (
        'dropped: the store has reached --log-store-size' in (await node.search(limit=1, forward=True))['warnings'][0]
    )
    assert not (await node.search(start=node.now))['warnings']


async def test_the_collector_stores_and_expires_lines_without_a_search(node: Node, monkeypatch):
    monkeypatch.setattr('knode.logs.store.collector.BATCH_S', 0)
    await node.restart(age=HOUR)
    node.print('old', pod='b')
    node.now += 2 * HOUR
    node.print('new')
    task = start_detached('collect', node.collector.run())
    while not (node.collector.store and node.collector.store.losses()):
        await asyncio.sleep(0.01)
    await stop(task)
    assert [stream.labels['pod'] for stream in node.collector.store.streams(0)] == ['a']


async def test_a_damaged_database_is_rebuilt_from_the_files(node: Node):
    node.print('kept')
    await node.search()
    await node.restart()
    (node.root / 'logstore/logs.db').write_bytes(b'garbage' * 1000)
    await node.collector.current()
    assert await node.lines() == ['kept']
    assert 'LogStoreDamaged' in node.events


async def test_a_damaged_block_is_skipped_and_reported(node: Node):
    node.print('hit by a bit flip')
    node.print('intact', pod='b')
    await node.search()
    await node.restart()
    file = node.root / 'logstore/logs.db'
    file.write_bytes(file.read_bytes().replace(b'bit flip', b'bit flop'))
    assert await node.lines() == ['intact']
    assert (await node.search())['warnings'] == ['damaged blocks were skipped: 1']


async def on_a_full_disk(root: Path, restart: bool) -> None:
    from knode.logs.store import writer

    writer.FREE_BYTES_MIN = 8 << 20
    node = Node(root)
    await write_megabytes(node, 9)
    if restart:
        await node.restart()
    with contextlib.suppress(OSError):
        (root / 'logstore/filler').write_bytes(bytes(32 << 20))
    assert shutil.disk_usage(root / 'logstore').free == 0
    node.print('mark after')
    marks = await node.lines('{} |= "mark"')
    assert marks[-2:] == ['mark 89', 'mark after']
    assert 'mark 0' not in marks
    assert 'the disk is nearly full' in node.events['LogsDropped']
    assert 'the disk is nearly full' in (await node.search('{} |= "mark"'))['warnings'][0]
    assert shutil.disk_usage(root / 'logstore').free > 6 << 20


@pytest.mark.parametrize('restart', [False, True])
@pytest.mark.needs('userns', 'mount')
def test_a_full_disk_drops_the_oldest_lines_and_says_so(tmp_path: Path, restart: bool):
    (tmp_path / 'logstore').mkdir()
    mounted = ['unshare', '-rm', 'sh', '-c', 'mount -t tmpfs -o size=32m none "$0" && "$@"', tmp_path / 'logstore']
    imports = f'from {__name__} import *; from tests.support import loops'
    code = f'{imports}; loops.run(on_a_full_disk(Path(sys.argv[1]), {restart}))'
    subprocess.run([*mounted, sys.executable, '-c', code, tmp_path], cwd=ROOT, check=True)
