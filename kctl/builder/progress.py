"""Shows a build's steps and the output of its commands."""

from __future__ import annotations

import re
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from contextlib import contextmanager

from kcore.env import Clock

TITLE_CHARS, LINE_BYTES_MAX, TAIL_LINES = 160, 1 << 16, 30
SECRET_LINE_BYTES_MIN = 8
"""Shorter lines of a secret with several lines, such as a brace, are not masked."""
NOTE_PERIOD_S = 2.0


class Progress:
    """Lines on standard error. A quiet build shows only the last lines of a step that fails."""

    def __init__(self, clock: Clock, *, quiet: bool, secrets: Iterable[bytes] = ()) -> None:
        self._clock, self._quiet = clock, quiet
        self._tail = deque[str](maxlen=TAIL_LINES)
        self._rest, self._noted_s = b'', 0.0
        masked = set[bytes]()
        for lines in ([line.strip() for line in secret.strip().splitlines()] for secret in secrets):
            masked.update(line for line in lines if len(lines) == 1 or len(line) >= SECRET_LINE_BYTES_MIN)
        self._masked = sorted(masked, key=len, reverse=True)

    def say(self, text: str) -> None:
        if self._quiet:
            self._tail.append(text)
        else:
            print(text.encode(errors='replace').decode(), file=sys.stderr, flush=True)

    @contextmanager
    def step(self, title: str) -> Iterator[None]:
        self._tail.clear()
        title = re.sub(r'\s+', ' ', title)
        self.say(title if len(title) <= TITLE_CHARS else f'{title[: TITLE_CHARS - 3]}...')
        began_s = self._noted_s = self._clock.monotonic()
        try:
            yield
        except Exception:
            self._flush()
            print(*(f'{line}\n' for line in self._tail), sep='', end='', file=sys.stderr, flush=True)
            raise
        self._flush()
        if (took_s := self._clock.monotonic() - began_s) >= 1:
            self.say(f'  done in {took_s:.1f} s')

    def note(self, text: str) -> None:
        """Show how far a step has got, unless that was done a moment ago."""
        if (now_s := self._clock.monotonic()) - self._noted_s >= NOTE_PERIOD_S:
            self._noted_s = now_s
            self.say(f'  {text}')

    def output(self, data: bytes) -> None:
        """Show the complete lines of a command's output. A line that is overwritten counts as a note."""
        text = self._rest + data
        for secret in self._masked:
            text = text.replace(secret, b'****')
        *lines, self._rest = text.split(b'\n')
        for line in lines:
            self._show(line)
        overwritten, _, last = self._rest[:-1].rpartition(b'\r')
        if overwritten:
            self.note(f'| {_visible(overwritten)}')
            self._rest = last + self._rest[-1:]
        if len(self._rest) > LINE_BYTES_MAX + (kept := max(map(len, self._masked), default=1)):
            self._show(self._rest[:-kept])  # the end may be the beginning of a secret
            self._rest = self._rest[-kept:]

    def _show(self, line: bytes) -> None:
        self.say(f'  | {_visible(line)}')

    def _flush(self) -> None:
        if self._rest:
            self._show(self._rest)
        self._rest = b''


def _visible(line: bytes) -> str:
    return line.rstrip(b'\r').rpartition(b'\r')[2].decode(errors='replace')
