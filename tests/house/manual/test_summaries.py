"""The summaries of the manual have the figures of the evidence."""

import pytest

from scripts.summaries import MARK, PAGES, written

HEAD = f'{MARK}| suite | passed |\n|---|---|\n'
EVIDENCE = """\
# Suites

| suite | time |
|---|---|
| a | 1 s |

## Other projects

| passed | why | suite |
|---|---|---|
| 2 of 3 | a bug | b |
| 4 of 4 | | [c](#c) |
"""


@pytest.mark.parametrize('page', PAGES, ids=lambda page: page.name)
def test_a_summary_is_up_to_date(page):
    text = page.read_text()
    assert MARK in text
    assert written(text) == text, 'run `python -m scripts.summaries`'


def test_a_table_gets_the_rows_of_those_with_its_headings_and_the_text_around_it_stays(tmp_path):
    (tmp_path / 'suites.md').write_text(EVIDENCE)
    rows = '| [b](../evidence/suites.md#other-projects) | 2 of 3 |\n| c | 4 of 4 |\n'
    assert written(f'before\n{HEAD}| b | 1 of 3 |\n\nafter\n', tmp_path) == f'before\n{HEAD}{rows}\nafter\n'


def test_a_table_whose_evidence_is_gone_is_an_error(tmp_path):
    with pytest.raises(LookupError, match=r'the headings \| suite \| passed \|'):
        written(HEAD, tmp_path)
