"""Finds the exceptions that the components of a starting cluster log again and again."""

import contextlib
import re
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import orjson

REPEATS = 2
"""An exception counts once a log has it this often. A single one may come from the order in which components start."""
ERROR_CHARS_MAX = 500
_ERROR_LINE = re.compile(r'^  File .*\n(?: .*\n)*(\S.*)', re.MULTILINE)
"""Matches the last frames of a traceback, and captures the line with the exception's type and message."""


class Crashes:
    """Follows the logs of a folder from their present ends."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._offsets = {log: _size(log) for log in folder.glob('*.log')}
        self._counts: Counter[str] = Counter()

    def look(self) -> list[str]:
        """Read what the logs have gained, and return each exception that now counts, after its component's name."""
        found = []
        for log in sorted(self._folder.glob('*.log')):
            for error in _exceptions(self._new_lines(log)):
                crash = f'{log.stem}: {error[:ERROR_CHARS_MAX]}'
                self._counts[crash] += 1
                if self._counts[crash] == REPEATS:
                    found.append(crash)
        return found

    def _new_lines(self, log: Path) -> str:
        offset = self._offsets.get(log, 0)
        if _size(log) < offset:  # the log was rotated
            offset = 0
        added = b''
        with contextlib.suppress(FileNotFoundError), log.open('rb') as file:
            file.seek(offset)
            added = file.read()
        whole_lines = added[: added.rfind(b'\n') + 1]
        self._offsets[log] = offset + len(whole_lines)
        return whole_lines.decode(errors='replace')


def _size(log: Path) -> int:
    try:
        return log.stat().st_size
    except FileNotFoundError:  # it is being rotated
        return 0


def _exceptions(text: str) -> Iterator[str]:
    """The exceptions in a part of a log. Ours are in lines of JSON, and those of libraries are plain text."""
    yield from _ERROR_LINE.findall(text)
    for line in text.splitlines():
        if '"exception"' in line:
            try:
                traceback = orjson.loads(line)['exception']
            except KeyError, TypeError, ValueError:  # other output that has this word
                continue
            yield from _ERROR_LINE.findall(traceback)[-1:]  # the earlier ones are its causes
