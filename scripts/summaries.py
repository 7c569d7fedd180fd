"""Copy the figures of docs/evidence into docs/reference/compatibility.md and docs/reference/conformance.md.

A table of those pages follows the line `<!-- rows from the evidence -->`, and only its headings are written by hand.
It gets the rows of each table of the evidence that has all those headings, and a link to that table's section.
"""

import argparse
import re
import sys
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from kctl.manual.pages import headings, slug

DOCS = Path(__file__).resolve().parents[1] / 'docs'
PAGES = (DOCS / 'reference/compatibility.md', DOCS / 'reference/conformance.md')
MARK = '<!-- rows from the evidence -->\n'
TABLE = r'(?P<head>\|.*\n)(?P<rule>\|---.*\n)(?P<rows>(?:\|.*\n)*)'
LINK = re.compile(r'\[([^]]+)\]\([^)]+\)')


class Table(NamedTuple):
    """A table of the evidence, with the link that leads from a summary to its section."""

    link: str
    columns: list[str]
    rows: list[list[str]]


def _cells(line: str) -> list[str]:
    """The cells of a row. They lose their links, which would lead nowhere from another folder."""
    return [cell.strip() for cell in LINK.sub(r'\1', line).split('|')[1:-1]]


def tables_in(folder: Path) -> Iterator[Table]:
    for page in sorted(folder.glob('*.md')):
        text = page.read_text()
        for found in re.finditer(TABLE, text):
            section = headings(text[: found.start()])[-1]['title']
            rows = [_cells(line) for line in found['rows'].splitlines()]
            yield Table(f'../evidence/{page.name}#{slug(section)}', _cells(found['head']), rows)


def _rows(table: Table, columns: Sequence[str]) -> str:
    """The rows of a table with only these columns. The first cell is a link to the table."""
    rows = [[row[table.columns.index(column)] for column in columns] for row in table.rows]
    rows[0][0] = f'[{rows[0][0]}]({table.link})'
    return ''.join(f'| {" | ".join(row)} |\n' for row in rows)


def written(text: str, evidence: Path = DOCS / 'evidence') -> str:
    """The text of a summary with the rows of the evidence. Raises LookupError if a table gets none."""
    tables = list(tables_in(evidence))

    def filled(found: re.Match[str]) -> str:
        columns = _cells(found['head'])
        rows = ''.join(_rows(table, columns) for table in tables if set(columns) <= set(table.columns))
        if not rows:
            raise LookupError(f'no table of the evidence has the headings {found["head"].strip()}')
        return MARK + found['head'] + found['rule'] + rows

    return re.sub(MARK + TABLE, filled, text)


def main() -> None:
    argparse.ArgumentParser(prog='python -m scripts.summaries', description=__doc__).parse_args()
    for page in PAGES:
        try:
            page.write_text(written(page.read_text()))
        except LookupError as error:
            sys.exit(f'{page}: {error}')
        print(f'wrote {page}')


if __name__ == '__main__':
    main()
