"""Tests of the benchmarks' page of figures, their chart, and their background load."""

import psutil
import pytest

from bench import page
from bench.beside import busy_loops
from bench.common import Figures, Result
from bench.tables import tables

TEXT = (
    'before\n<!-- bench put --vs etcd | ops_per_s -->\nold\n<!-- end -->\n'
    'between\n<!-- bench get -->\nkept\n<!-- end -->\n'
)


def record(value, metric='ops_per_s', runs=1, bench='put', case='100 clients'):
    return {
        'bench': bench,
        'case': case,
        'metric': metric,
        'value': value,
        'runs': runs,
        'peer': 'etcd',
        'peer_value': 1000,
    }


@pytest.fixture
def file(tmp_path):
    (tmp_path / 'page.md').write_text(TEXT)
    return tmp_path / 'page.md'


@pytest.mark.parametrize('printed', [[record(5000), record(900), record(1234)], [record(1234, runs=3)]])
def test_a_table_shows_the_median_of_three_runs_and_the_rest_of_the_page_stays(file, printed):
    outputs = iter(printed)
    page.refresh('put --vs etcd', page=file, run=lambda _: [next(outputs), record(77777, 'unlisted_ms')])
    text = file.read_text()
    assert '| 100 clients | 1,230 (1,000, ×1.2) | ops/s ≥ 1×: met |' in text
    assert '`python -m bench put --vs etcd`, medians of 3 runs' in text
    before, after = TEXT.split('old\n')
    assert text.startswith(before)
    assert text.endswith(after)
    assert page.commands(file) == ['put --vs etcd', 'get']


def test_a_benchmark_without_the_listed_figure_is_an_error_and_leaves_the_page_unchanged(file):
    with pytest.raises(page.NotMeasured):
        page.refresh('put --vs etcd', page=file, run=lambda _: [record(1, 'other_ms')])
    assert file.read_text() == TEXT


def test_a_missed_target_is_marked_and_a_busy_machine_has_its_own_targets():
    twice = [record(2000, 'wins_per_s', bench='cas', case='16 contenders')]
    assert 'wins/s ≥ 4×: **missed**' in tables(twice)
    assert 'wins/s ≥ 1×: met' in tables(twice, argv=['cas', '--beside', '2'])
    assert 'wins/s ≥' not in tables(twice, argv=['cas', '--protocol', 'etcd'])


def test_the_picture_has_a_curve_for_each_store(tmp_path):
    from bench import plot  # matplotlib would slow every collection

    ours, theirs = (Figures({'events_per_s': [rate, 2 * rate], 'p99_ms': [3, 4]}) for rate in (900, 100))
    cases = ('1 watchers, 16 writers', '100 watchers, 16 writers', '1000 watchers')
    stores = plot.curves(Result('watch', case, ours, ('etcd 3.4', theirs)) for case in cases)
    assert stores == {'Kubeling': {1: ours, 100: ours}, 'etcd 3.4': {1: theirs, 100: theirs}}
    plot.draw(stores, tmp_path / 'watch.svg', 'a <small> machine')
    svg = (tmp_path / 'watch.svg').read_text()
    assert svg.count('>Kubeling<') == svg.count('>etcd 3.4<') == 2
    assert 'a &lt;small&gt; machine' in svg


def test_busy_loops_run_only_during_the_measurement():
    with busy_loops(2) as pids:
        loops = [psutil.Process(pid) for pid in pids]
        assert [loop.status() != psutil.STATUS_ZOMBIE for loop in loops] == [True, True]
    assert not any(loop.is_running() for loop in loops)
