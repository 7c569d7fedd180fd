"""What the command line prints: rows as a table for people, or one JSON object a line for programs."""

import sys
from collections.abc import Sequence
from typing import Any

import orjson

from kcore.columns import Columns


class UsageError(Exception):
    """Wrong arguments that argparse cannot see."""


class Output:
    """Rows as a table, or one JSON object a line."""

    def __init__(self, json: bool) -> None:
        self.json = json

    def rows(self, columns: Sequence[str], rows: Sequence[Sequence[Any]]) -> None:
        if self.json:
            for row in rows:
                self.object(dict(zip(columns, row, strict=True)))
            return
        lines = [[column.upper() for column in columns], *([_harmless(str(cell)) for cell in row] for row in rows)]
        print(*Columns(padding=2, width_min=0).format(lines), sep='\n')

    def object(self, value: dict[str, Any]) -> None:
        if self.json:
            sys.stdout.write(orjson.dumps(value, option=orjson.OPT_NON_STR_KEYS).decode() + '\n')
            sys.stdout.flush()
        else:
            line = ' '.join(f'{k}={_harmless(str(v))}' for k, v in value.items())
            print(line, flush=True)


def show(data: bytes) -> str:
    """Bytes as text; what is no UTF-8 is escaped."""
    return data.decode('utf-8', 'backslashreplace')


def _harmless(text: str) -> str:
    """Escape unprintable characters, with which a stored value could control a terminal."""
    return ''.join(c if c.isprintable() else c.encode('unicode_escape').decode() for c in text)
