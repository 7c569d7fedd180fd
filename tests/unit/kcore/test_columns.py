"""Columns are aligned as by Go's tab writer."""

from kcore.columns import Columns, aligned


def test_a_column_is_as_wide_as_its_widest_cell_in_a_run_of_rows_that_go_on():
    rows = [['NAME', 'AGE'], ['a-long-name', '1s'], ['a last cell does not count'], ['b', '2s']]
    assert aligned(rows).splitlines() == [
        'NAME          AGE',
        'a-long-name   1s',
        'a last cell does not count',
        'b     2s',
    ]


def test_the_columns_of_a_watch_only_grow():
    columns = Columns()
    assert columns.format([['medium', '1']]) == ['medium   1']
    assert columns.format([]) == []
    assert columns.format([['a', '2']]) == ['a        2']
