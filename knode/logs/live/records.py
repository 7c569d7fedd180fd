"""From the records of a CRI log file to the text that `kubectl logs` shows. Pure.

Only a line feed ends a record: a carriage return is part of the text.
Source: pkg/kubelet/kuberuntime/logs/logs.go.
"""

from dataclasses import dataclass
from datetime import datetime

from kcore.meta.times import parse_time


@dataclass(frozen=True, slots=True)
class LogOptions:
    follow: bool = False
    timestamps: bool = False
    tail_lines: int | None = None
    """How many lines from the end to show. As upstream it counts records, so a line over 16 KiB counts repeatedly."""
    limit_bytes: int | None = None
    since: datetime | None = None
    stream: str = 'All'
    """Which stream to show: `All`, `Stdout` or `Stderr`."""


class Formatter:
    """Formats the records of one log, in their order."""

    def __init__(self, options: LogOptions) -> None:
        self._timestamps = options.timestamps
        self._left = options.limit_bytes
        self._since = options.since
        self._stream = None if options.stream == 'All' else options.stream.lower().encode()
        self._in_line = False
        """Whether the last record was partial, so that the next one continues its line."""

    @property
    def full(self) -> bool:
        """Whether the byte limit is reached."""
        return self._left is not None and self._left <= 0

    def text(self, records: bytes) -> bytes:
        """Format whole lines of the log file as text. Lines that are not CRI records are skipped."""
        out = []
        for record in records.split(b'\n'):
            try:
                stamp, stream, tag, content = record.split(b' ', 3)
                if (self._stream and stream != self._stream) or (self._since and _time(stamp) < self._since):
                    continue
            except ValueError:
                continue
            self._since = None  # the file is ordered by time
            if self._timestamps and not self._in_line:
                out.append(stamp + b' ')
            out.append(content)
            self._in_line = tag != b'F'
            if not self._in_line:
                out.append(b'\n')
        return self._limited(b''.join(out))

    def notice(self, message: str) -> bytes:
        """A message of the agent, on a line of its own."""
        start = b'\n' if self._in_line else b''
        self._in_line = False
        return self._limited(start + message.encode() + b'\n')

    def _limited(self, text: bytes) -> bytes:
        if self._left is not None:
            text = text[: self._left]
            self._left -= len(text)
        return text


def _time(stamp: bytes) -> datetime:
    return parse_time(stamp.decode('ascii', 'replace'))
