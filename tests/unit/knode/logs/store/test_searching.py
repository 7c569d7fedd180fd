"""Searches in a store, compared with a plain pass over the written lines."""

import random
import re
import shutil

import pytest

from kcore.logql.model import SECOND, QueryError
from kcore.logql.parser import parse_logs
from tests.support.knode.logs.store.fixtures import Node, numbers


async def test_the_search_optimisations_miss_no_line(node: Node):
    rng = random.Random(1)
    written = []
    words = ['Timeout', 'GET /a/x,y', 'größe', '\N{KELVIN SIGN}iss', '7f3a', 'x.z', 'x z', 'p|q', 'on', '']
    for pod in range(12):
        lines = [rng.choice(['', ' ']).join(rng.sample(words, 2)) for _ in range(2)] + ['0' * 900, '']
        node.print(*lines, pod=str(pod))
        written += lines
    parts = [line[start : start + 5] for line in written for start in (0, 3, 6)]
    patterns = ['(?i)TIMEOUT', '(?i)kiss', 'x.z', 'T.*t|on', '^on', 'z$', '^$', r'\Aon', r'z\z', r'\s0', 'onk?', 'onk*']
    filters = [f'|= `{part}`' for part in parts] + [f'|~ `{p}`' for p in [*patterns, *map(re.escape, parts)]]
    for stages in {*filters, '|= "nothing" or "on"', '!= "on" |= "x"', '| line_format "new" |= "new"'}:
        query = parse_logs('{}' + stages)
        expected = [out.decode() for line in written if (out := query.apply(line.encode(), {})) is not None]
        assert await node.lines('{}' + stages) == expected, stages


async def test_a_search_sees_through_colours_also_in_blocks_of_an_earlier_release(node: Node, monkeypatch):
    line = '\x1b[2mlevel\x1b[0m=\x1b[31merror\x1b[0m no card'
    node.print('0' * 900, line)
    with monkeypatch.context() as patch:
        await node.collector.current()
        patch.setattr('knode.logs.store.store.word_list', lambda text: b'mlvlmmrrorm no r')
        node.print('0' * 900, line, pod='old')
        await node.collector.current()
    for stages in ('|= "level=error no"', '|~ "^level=e"', '| logfmt | level="error"', '| detected_level="error"'):
        assert await node.lines('{}' + stages) == [line] * 2, stages
    assert await node.lines('{} |= "31m"') == []


async def test_a_rare_word_decompresses_only_its_block(node: Node, monkeypatch):
    for pod in 'abc':
        node.print(*(f'request {n:x} done' for n in range(100)), 'segfault' * (pod == 'b'), pod=pod)
    store = await node.collector.current()
    read = []
    monkeypatch.setattr(store, 'read', lambda span, real=store.read: read.append(span) or real(span))
    assert await node.lines('{} |~ "(?i)SEGF"') == ['segfault']
    assert len(read) == 1


async def test_a_regular_expression_with_catastrophic_backtracking_finishes(node: Node):
    node.print('a' * 100_000 + '!')
    assert await node.lines('{} |~ "(a+)+$"') == []


async def test_limit_direction_and_times_hold_across_pods_and_a_clock_that_steps_back(node: Node):
    start = node.now + SECOND
    for n in [*range(30, 60), *range(30)]:
        node.now = start + (n - 1) * SECOND
        node.print(n, pod='abc'[n % 3])
        if n % 7 == 0:
            await node.collector.current()
    assert await node.lines(limit=10) == numbers(10)
    assert await node.lines(limit=10, forward=False) == numbers(59, 49, -1)
    assert await node.lines(start=start + 25 * SECOND, end=start + 35 * SECOND) == numbers(25, 35)


async def test_a_result_of_long_lines_is_truncated_without_a_gap(node: Node):
    for n in range(30):
        node.print(f'{n} ' + 'x' * 200_000, pod='ab'[n % 2])
    node.print('30 short', pod='c')
    found = await node.search(forward=True)
    assert found['cut']
    assert [line.split()[0] for _, line, _ in found['entries']] == numbers(20)


async def test_a_grant_covers_only_its_pods_and_the_lifetime_of_its_namespace(node: Node):
    node.print('former tenant')
    node.print('mine')
    since = node.now
    node.print('other pod', pod='b')
    assert await node.lines(grants={'shop': {'since': since, 'pods': ['a']}}) == ['mine']
    assert await node.lines(grants={'other': {'since': 0, 'pods': None}}) == []


async def test_a_grant_for_living_pods_outlasts_a_restart_and_ends_with_the_pod(node: Node):
    async def lines():
        return await node.lines(
            grants=node.collector.living.fill_in({'shop': {'since': 0, 'pods': None, 'starts': {}}})
        )

    node.print('one')
    node.print('two', pod='b')
    await node.restart()
    assert await lines() == ['one', 'two']
    await node.collector.finish(node.root / 'pods/a')
    assert await lines() == ['one', 'two']
    shutil.rmtree(node.root / 'pods/a')
    assert await lines() == ['two']
    assert await node.lines() == ['one', 'two']


async def test_a_tail_gets_each_line_once_while_small_blocks_are_merged(node: Node):
    node.print('before')
    positions = (await node.search(kind='tail', limit=0))['positions']
    seen = []
    for n in range(100):
        node.print(n, pod='a' if n < 90 else 'new')
        await node.collector.current()
        if n % 3 == 0:
            found = await node.search(kind='tail', positions=positions)
            positions = found['positions']
            seen = seen + [line for _, line, _ in sorted(found['entries'])]
    assert seen == numbers(100)
    assert (await node.search(kind='streams'))['totals']['chunks'] < 15


@pytest.mark.parametrize(('window', 'step', 'offset'), [(5, 5, 0), (7, 2, 0), (1, 4, 3)])
async def test_a_window_counts_the_lines_after_its_start_up_to_its_end(node: Node, window, step, offset):
    start = node.now
    for _ in range(20):
        node.print('abc')
    query = f'sum(bytes_over_time({{}}[{window}s] offset {offset}s))'
    found = await node.search(query, start=start, end=start + 30 * SECOND, step=step * SECOND)
    [[(_, changes)]] = found['ranges']
    for point, end in enumerate(range(-offset, 31 - offset, step)):
        assert sum(n for at, n in changes if at <= point) == 3 * sum(end - window < t <= end for t in range(1, 21))


@pytest.mark.parametrize(('parser', 'message'), [('logfmt', 'more than 500 series'), ('json', 'JSONParserErr')])
async def test_a_metric_query_over_too_many_series_or_unparsed_lines_is_refused(node: Node, parser, message):
    node.print(*(f'id={n}' for n in range(600)))
    with pytest.raises(QueryError, match=message):
        await node.search(f'rate({{}} | {parser} [1m])', start=node.now + SECOND, end=node.now + SECOND)
