"""The span of a run, its tables, and the pictures of it that cannot be drawn."""

import re
import sys
from collections import Counter

import pytest

from kubeling.chaos.report import Report, mistake_of_picture
from kubeling.chaos.timeline import Timeline, Write


@pytest.mark.parametrize(('span', 'expected'), [(None, (1, 4)), ((0, 20), (0, 20))])
def test_a_run_lasts_until_its_last_write_ends_unless_it_has_a_span(span, expected):
    timeline = Timeline([Write(1, 2, True), Write(3, 4, True), Write(2, 9, False)], span=span)
    assert (timeline.began, timeline.ended) == expected


@pytest.mark.parametrize(
    ('name', 'has_matplotlib', 'mistake'),
    [
        ('a.svg', True, ''),
        ('a.png', True, ''),
        ('a.pdf', True, '--plot takes a file that ends in .svg or .png'),
        ('folder.svg', True, '--plot: cannot write {path}'),
        ('absent/a.svg', True, '--plot: cannot write {path}'),
        ('a.svg', False, '--plot needs matplotlib: `pip install matplotlib`'),
    ],
)
def test_a_picture_that_would_fail_is_known_before_the_run(tmp_path, monkeypatch, *, name, has_matplotlib, mistake):
    (tmp_path / 'folder.svg').mkdir()
    with monkeypatch.context() as patch:
        patch.setattr('importlib.util.find_spec', lambda _: object() if has_matplotlib else None)
        found = mistake_of_picture(tmp_path / name)
    assert found == mistake.format(path=tmp_path / name)


def test_a_terminal_gets_tables_that_explain_each_check(monkeypatch, capsys):
    monkeypatch.setattr(sys.stdout, 'isatty', lambda: True)
    monkeypatch.setenv('COLUMNS', '100')
    Report({'acknowledged': 1200}, {'lost': 2}, Counter(kill=3)).show()
    shown = ' '.join(re.sub(r'\x1b\[[\d;]*m', '', capsys.readouterr().out).split())
    assert 'acknowledged 1,200 faults 3 (kill 3)' in shown
    assert 'lost 2 acknowledged writes that are gone' in shown
