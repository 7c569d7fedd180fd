"""Tests of the benchmarks' page of figures, their pictures, and their background load."""

import psutil
import pytest

from bench import goals, page
from bench.beside import busy_loops
from bench.common import CannotRun
from bench.contents import SUMMARY, TABLES
from bench.tables import targets
from kcore import __version__

TEXT = 'before\n<!-- bench ingress -->\nold\n<!-- end -->\nafter\n'


def record(value, metric='requests_per_s', runs=1, bench='ingress', case='1 connections', **more):
    compared = {'value': value, 'peer': 'nginx', 'peer_value': 1000}
    return {'bench': bench, 'case': case, 'metric': metric, 'runs': runs, **compared, **more}


@pytest.fixture(autouse=True)
def _idle_machine(monkeypatch):
    monkeypatch.setattr(psutil, 'cpu_percent', lambda _: 0)


@pytest.mark.parametrize(
    'printed',
    [[record(1500), record(900), record(1234)], [record(1234, runs=3, range=[900, 1500], peer_range=[1000, 1000])]],
)
def test_a_table_shows_the_median_and_spread_of_three_runs_and_the_rest_of_the_page_stays(printed):
    outputs = iter(printed)
    measured = page.measure('ingress', run=lambda _: [next(outputs), record(77777, 'unlisted_ms')])
    text = page.written(TEXT, {'ingress': measured})
    assert '| 1 connection | 1,230 (1,000, ×1.2) | 24 (0) |' in text
    caption = f'Kubeling {__version__}, {measured.about["date"]}, '
    assert f'In brackets: nginx. `python -m bench page --case ingress` (1 min): {caption}' in text
    before, after = TEXT.split('old\n')
    assert text.startswith(before)
    assert text.endswith(after)


def test_a_benchmark_without_a_figure_of_its_table_is_an_error():
    with pytest.raises(CannotRun):
        page.measure('ingress', run=lambda _: [record(1, 'other_ms')])


def test_a_caption_names_the_version_few_runs_and_a_busy_machine():
    about = {'version': '1.2', 'date': 'today', 'processor': 'Z80', 'busy_percent': 60}
    caption = page.caption('ingress', page.Measurement(about, [record(1)]))
    assert caption == 'Kubeling 1.2, today, Z80, 1 run, beside other work that took 60 % of the cores'


def test_a_missed_target_is_marked_and_a_busy_machine_has_its_own_targets():
    def shown(*argv):
        twice = record(2000, 'wins_per_s', bench='cas', case='16 contenders')
        return targets(twice, goals.goals_of(argv))

    assert shown() == '**✗ ≥ 4×**'
    assert shown('--beside', '2') == '✓ ≥ 1×'
    assert shown('--protocol', 'etcd') == ''


def test_the_list_of_targets_counts_those_that_a_table_meets():
    records = [record(1, case='post, 100 connections'), record(9000, case='http2, 10 connections'), record(5)]
    *_, missed, met, _, total = page.targets({'ingress': page.Measurement({}, records)}).splitlines()
    assert missed.startswith('| ingress | post, 100 connections | requests/s | 1 (1,000, ×0.001) | **✗')
    assert met.startswith('| ingress | http2, 10 connections | requests/s | 9,000 (1,000, ×9) | ✓')
    assert total == 'The figures meet 1 of their 2 targets.'


def test_the_page_has_every_table_as_it_was_measured():
    text = ''.join(file.read_text() for file in page.PAGES)
    results = page.stored()
    assert sorted(block['name'] for block in page.BLOCK.finditer(text)) == sorted(['summary', 'short-watch', *TABLES])
    assert page.written(text, results) == text, 'run `python -m bench page --redraw`'
    assert [row.label for row in SUMMARY if f'| {row.label} |' not in text] == []


def test_every_column_of_a_table_has_a_figure():
    for name, measured in page.stored().items():
        for view in TABLES[name].views:
            filled = {view.metrics[r['metric']] for r in measured.records if view.shows(r)}
            assert filled == set(view.columns.split()), f'{name}: a metric is misspelt, or was not measured'


def test_the_picture_against_kubernetes_says_how_many_times_better_each_figure_is(tmp_path):
    from bench import plot  # matplotlib would slow every collection

    values = {'ops_per_s': 7000, 'cpu_us': 125, 'p99_ms': 2000}
    records = [record(values[metric], metric, 1, 'control-plane', row) for row in plot.ROWS for metric in values]
    plot.save(plot.of_advantages(records), tmp_path / 'a.svg', '')
    svg = (tmp_path / 'a.svg').read_text()
    assert [svg.count(f'>{times}×<') for times in (7, 8, 0.5)] == [len(plot.ROWS)] * 3


def test_busy_loops_run_only_during_the_measurement():
    with busy_loops(2) as pids:
        loops = [psutil.Process(pid) for pid in pids]
        assert [loop.status() != psutil.STATUS_ZOMBIE for loop in loops] == [True, True]
    assert not any(loop.is_running() for loop in loops)
