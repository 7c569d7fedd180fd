"""Shows a running search: in one changing line at a terminal, and in a few lines in a log."""

import os
import shutil
from typing import TextIO

from kcore.counts import counted
from kcore.escaping import raw
from kcore.meta.times import human_duration
from kubeling.finder.report.printable import printable
from kubeling.finder.results import Progress, Severity

LOG_INTERVAL_S = 15.0
_ERASE_LINE = '\r\x1b[K'


class Display:
    """The callback for a search's progress. It also shows each finding and warning as soon as it is known."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._is_terminal = stream.isatty() and os.environ.get('TERM') != 'dumb'
        self._announced: set[str] = set()
        self._logged: Progress | None = None

    def __call__(self, progress: Progress) -> None:
        for warning in progress.warnings:
            if warning not in self._announced:
                self._announced.add(warning)
                self._write(printable(f'Warning: {warning}\n'))
        for finding in progress.findings:
            # A finding's id may change while further alarms join it, and when random names become known.
            known_as = {finding.id, *finding.aliases, finding.title}
            is_new = self._announced.isdisjoint(known_as)
            self._announced |= known_as
            if is_new:
                self._write(printable(f'Found: [{finding.severity}] {finding.title}\n'))
        findings = [finding for finding in progress.findings if finding.severity is not Severity.NOTE]
        line = f'{progress.phase.capitalize()}: {progress.done} of {progress.total}'
        line += f', {counted(len(findings), "finding")}, {human_duration(progress.elapsed_s)}'
        if progress.step:
            line += printable(f' ({progress.step})')
        last = self._logged
        if self._is_terminal:
            self._write(line.replace('\n', ' ')[: shutil.get_terminal_size().columns - 1])
        elif last is None or last.phase != progress.phase or progress.elapsed_s >= last.elapsed_s + LOG_INTERVAL_S:
            self._logged = progress
            self._write(f'{line}\n')

    def close(self) -> None:
        """Erase the changing line, and set the lines that stay apart from what follows."""
        self._write('\n' if self._announced or self._logged else '')

    def _write(self, text: str) -> None:
        with raw():
            self._stream.write(_ERASE_LINE if self._is_terminal else '')
        self._stream.write(text)
        self._stream.flush()
