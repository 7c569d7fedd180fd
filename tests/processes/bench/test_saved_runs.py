"""`bench compare` and `bench plot`."""

import json
import subprocess

import pytest

from bench import differences, measurement
from bench.common import CannotRun
from bench.figures import Figures, Result
from bench.measurement import Measurement
from bench.sizes import PUT, RESTART, Sizes
from tests.support.paths import ROOT


def records(case, runs, bench='watch', peer=None):
    theirs = ('etcd 3.4', Figures({'events_per_s': peer})) if peer else None
    return list(Result(bench, case, Figures({'events_per_s': runs}), theirs).records())


@pytest.mark.parametrize(
    ('a', 'b', 'verdict'),
    [
        ([10, 11, 15], [14, 20, 21], 'within the spread'),
        ([10, 11, 15], [12], 'within the spread'),
        ([10, 11, 12], [14, 20, 21], 'higher'),
        ([10, 11, 12], [1, 2, 9], 'lower'),
        ([10, 11, 12], [20, 21], 'too few runs'),
        ([10], [20], 'too few runs'),
        ([10], [10], 'equal'),
    ],
)
def test_a_difference_counts_only_beyond_the_spread_of_enough_runs(a, b, verdict):
    assert differences.verdict(*records('x', a), *records('x', b)) == verdict


@pytest.mark.parametrize(
    ('a', 'b', 'pairs'),
    [
        (['1 w, 16 x', '9 w, 16 x'], ['9 w, 4 x', '5 w, 4 x'], {'9 w, 16 x': '9 w, 4 x'}),
        (['1 w', '1 w, 16 x'], ['1 w, 16 x', '1 w, 4 x'], {'1 w, 16 x': '1 w, 16 x', '1 w': '1 w, 4 x'}),
        (['1 w, 8 x', '1 w, 16 x'], ['1 w, 4 x'], {}),
        (['1 w'], ['9 w'], {'1 w': '9 w'}),
    ],
)
def test_cases_are_paired_across_a_changed_parameter_unless_that_is_ambiguous(a, b, pairs):
    assert differences.paired(a, b) == pairs


@pytest.mark.parametrize(('rate', 'verdicts'), [(100, []), (50, ['another load'])])
def test_latencies_under_another_load_are_marked(rate, verdicts):
    a, b = ({'x': {'offered_puts_per_s': records('x', [offered])[0]}} for offered in (100, rate))
    assert [row.verdict for row in differences.rows(a, b)] == verdicts


def test_a_case_is_named_by_its_unusual_numbers():
    assert list(PUT.cases(Sizes((5,), (), (256, 64)))) == ['5 clients', '5 clients, 64 bytes']
    assert list(RESTART.cases(Sizes(clients=(4,)))) == ['100000 keys, 4 clients']


def test_appended_output_counts_as_further_runs(tmp_path):
    (tmp_path / 'a').write_text('\n'.join(map(json.dumps, records('x', [1, 5, 6]) + records('x', [7]))))
    [figure] = Measurement.load(tmp_path / 'a').records
    assert figure | {'runs': 4, 'range': [1, 7]} == figure


@pytest.mark.parametrize('text', ['watch  events/s', '[]', '{"bench": "a", "case": "b", "metric": "c", "value": "1"}'])
def test_a_file_that_is_no_run_is_refused_with_the_line(text, tmp_path):
    (tmp_path / 'a').write_text(f'\n{text}\n')
    with pytest.raises(CannotRun, match=r'line 2 of .* is no figure'):
        Measurement.load(tmp_path / 'a')


def test_the_last_runs_are_those_of_the_last_benchmark(tmp_path, monkeypatch):
    monkeypatch.setattr(measurement, 'SAVED', tmp_path)
    with pytest.raises(CannotRun, match='has no run'):
        measurement.latest(1)
    files = [tmp_path / f'20000101-00000{n}-{name}.jsonl' for n, name in enumerate(['put', 'put', 'get'])]
    files.append(measurement.new_file('put'))
    for file in files:
        file.touch()
    assert measurement.latest(2) == [files[1], files[3]]


def test_two_runs_in_the_callers_directory_are_compared_and_drawn_as_curves_and_bars(tmp_path):
    for name, writers, rates in (('a', 16, [90, 100, 110]), ('$b_$', 4, [105, 200, 205])):
        curve = [r for n in (1, 100) for r in records(f'{n} watchers, {writers} writers', rates, peer=[7, 8, 9])]
        Measurement(measurement.about_now(), curve + records('create', rates, 'history')).save(tmp_path / name)
    command = [ROOT / 'scripts/bench', 'compare', 'a', '$b_$', '--plot']
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    table = ' '.join(done.stdout.split())
    assert '100 watchers, 16 writers → 4 writers events/s 100 ±10% 200 ±25% ×2.00 within the spread' in table
    svg = (tmp_path / 'compare.svg').read_text()
    for text in ('A: Kubeling, 16 writers', 'B: etcd 3.4, 4 writers', 'watchers', 'history: events/s', 'create'):
        assert f'>{text}<' in svg
