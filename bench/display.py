"""The results of a benchmark as tables for a person. They fit the terminal, and have at most 100 columns."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from rich import box
from rich.console import Console
from rich.table import Table

from bench import ratios, tables
from bench.figures import Result

GAP = 2
CASE_WIDTH_MIN = 24
"""The width down to which the names of cases are wrapped if the figures need the space."""
PEER_WORD_MAX = 10
SHOWN: Mapping[str, Sequence[str]] = {'watch': ('events_per_s', 'p50_ms', 'p99_ms')}
"""The figures of those benchmarks whose table leaves some out."""
LEGENDS: Mapping[str, Sequence[str]] = {
    'watch': (
        'events/s: to all watchers together, while the writers put as fast as they can.',
        'p50, p99: from a put to its watchers, at a steady lower rate. --json has more.',
    )
}


class Column(NamedTuple):
    heading: str
    cells: Sequence[str]

    @property
    def width(self) -> int:
        """The width of the widest cell or word of the heading."""
        return max(map(len, (*self.heading.split(), *self.cells)))


def show(results: Sequence[Result], console: Console) -> None:
    """Print one table for the cases that have the same main figure and peer, or several if it would be too wide."""
    groups: dict[tuple[str, str, str], list[Result]] = {}
    _show_breadth([result for result in results if result.bench == ratios.NAME], console)
    for result in results:
        if result.figures.values and result.bench != ratios.NAME:
            main = next(iter(result.figures.values))
            peer = result.peer[0] if result.peer else ''
            groups.setdefault((result.bench, main, peer), []).append(result)
    for (bench, _, peer), group in groups.items():
        console.print()
        for table in _tables(group, console.width):
            console.print(table)
            console.print()
        if peer:
            console.print(f'{_word_for(peer)}: the same figure for {peer}. ratio: the first figure divided by it.')
        for line in LEGENDS.get(bench, ()):
            console.print(line)


def _show_breadth(results: Sequence[Result], console: Console) -> None:
    found = ratios.worst_first([record for result in results for record in result.records()])
    for headings, *rows in (ratios.row_lines(found), ratios.mean_lines(found)):
        if rows:
            table = table_of(headings)
            for row in rows:
                table.add_row(*row)
            console.print('', table)


def is_shown(record: tables.Record) -> bool:
    """Whether tables and pictures have this figure."""
    return record['bench'] not in SHOWN or record['metric'] in SHOWN[record['bench']]


def table_of(headings: Sequence[str]) -> Table:
    """An empty table in the style of all benchmarks."""
    return Table(*headings, box=box.SIMPLE_HEAD, show_edge=False, pad_edge=False, collapse_padding=True)


def _tables(group: Sequence[Result], width: int) -> Iterator[Table]:
    names = [tables.singular(result.case) + (' (partial)' if result.partial else '') for result in group]
    cases = Column(group[0].bench, names)
    width_left = width - min(cases.width, CASE_WIDTH_MIN)
    columns: list[Column] = []
    for figure in _figures(group):
        if columns and _width([*columns, *figure]) > width_left:
            yield _table(cases, columns, width)
            columns = []
        columns += figure
    yield _table(cases, columns, width)


def _width(columns: Sequence[Column]) -> int:
    return sum(GAP + column.width for column in columns)


def _table(cases: Column, columns: Sequence[Column], width: int) -> Table:
    """Build a table of cases and figures, with its headings on one line if they fit."""
    table = table_of([])
    table.add_column(cases.heading, overflow='fold')
    headings_fit = cases.width + sum(GAP + max(len(column.heading), column.width) for column in columns) <= width
    for column in columns:
        table.add_column(column.heading, justify='right', width=None if headings_fit else column.width)
    for row in zip(cases.cells, *(column.cells for column in columns), strict=True):
        table.add_row(*row)
    return table


def _figures(group: Sequence[Result]) -> Iterator[list[Column]]:
    """For each figure, our column and the peer's. The first figure that the peer has also gets the ratio."""
    rows = [{record['metric']: record for record in result.records()} for result in group]
    has_ratio = False
    for metric in SHOWN.get(group[0].bench) or dict.fromkeys(metric for row in rows for metric in row):
        records = [row.get(metric, {}) for row in rows]
        columns = [Column(tables.heading(metric), [_number(record.get('value')) for record in records])]
        peer = next((record['peer'] for record in records if 'peer' in record), None)
        if peer:
            columns.append(Column(_word_for(peer), [_number(record.get('peer_value')) for record in records]))
            if not has_ratio:
                columns.append(Column('ratio', [tables.ratio(r) if r.get('peer_value') else '' for r in records]))
                has_ratio = True
        yield columns


def _word_for(peer: str) -> str:
    word = peer.partition(' ')[0]
    return word if len(word) <= PEER_WORD_MAX else 'peer'


def _number(value: float | None) -> str:
    return '' if value is None else tables.number(value)
