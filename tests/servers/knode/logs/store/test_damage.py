"""The log store under flipped bits and wrong clocks, and with the file of an older release."""

import lzma
import random
from dataclasses import replace

import pytest

from kcore.logql.model import SECOND, nanoseconds
from tests.support.damage import DAY_S, YEAR_S, WrongClock, flipped, telling_bits
from tests.support.knode.logs.store.fixtures import HOUR, Node, numbers
from tests.support.paths import TESTS


async def maintain(node: Node) -> None:
    await node.search()
    await node.collector._write(lambda writer: writer.maintain(node.root / 'pods'))


@pytest.mark.parametrize('error_s', [-YEAR_S, -2 * DAY_S, 2 * DAY_S, YEAR_S])
async def test_a_start_with_a_wrong_clock_loses_no_line_and_its_lines_expire_in_time(node: Node, error_s):
    clock = WrongClock(node.env.clock)
    node.env = replace(node.env, clock=clock)
    for pod, clock.error_s in zip('abc', (0, error_s, 0), strict=True):
        await node.restart()
        node.now = nanoseconds(clock.wall()) - SECOND
        node.print(pod, pod=pod)
        await maintain(node)
    for expected in (['a', 'b', 'c'], []):
        clock.passed_s += 13 * HOUR / SECOND
        await maintain(node)
        await node.restart()
        assert sorted(await node.lines()) == expected


@pytest.mark.parametrize('count', [25, 250])
async def test_a_database_with_a_flipped_bit_gives_the_right_lines_or_names_the_damage(node: Node, count):
    for n in range(12):
        node.print(n, pod='abc'[n % 3])
        await node.collector.current()
    right = (await node.search(forward=True))['entries']
    await node.collector.close()
    file = node.root / 'logstore/logs.db'
    data = file.read_bytes()
    for bit in telling_bits(data, random.Random(count), count):
        file.write_bytes(flipped(data, bit))
        node.start()
        await node.collector.current()
        found = await node.search(forward=True)
        skipped = found['warnings'] == ['damaged blocks were skipped: 1'] and all(e in right for e in found['entries'])
        assert found['entries'] == right or skipped, bit
        await node.collector.close()
    assert 'LogStoreDamaged' in node.events


async def test_the_database_of_an_older_release_is_read_and_continued(node: Node):
    data = (TESTS / 'golden' / 'node-7e61afc' / 'logs.db.xz').read_bytes()
    (node.root / 'logstore').mkdir()
    (node.root / 'logstore/logs.db').write_bytes(lzma.decompress(data))
    await node.restart(age=10 * YEAR_S * SECOND)
    node.print(3, pod='new')
    await maintain(node)
    await node.restart()
    assert (await node.lines(), node.events) == (numbers(4), {})
