"""Standard output and standard error that may be lost without ending the program.

A closed terminal, a reader such as `head` that has left, and a full disk all make a write fail. Python raises that
error at whichever `print` comes next, which may stand in the middle of some work or of its clean-up.
"""

from __future__ import annotations

import io
import sys
from typing import TYPE_CHECKING, TextIO

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer


class Lost(Exception):
    """A write to standard output failed after `require_reader`. It is no OSError, which handlers would misread."""


class LossyFile(io.FileIO):
    """A descriptor that drops what it cannot write. Each write is tried, because a full disk may get room again."""

    error: OSError | None = None
    """The error of the first write that failed."""
    raises = False
    """Whether the first failed write raises `Lost`."""

    def write(self, data: ReadableBuffer, /) -> int:
        try:
            return super().write(data)
        except OSError as e:
            if self.error is None:
                self.error = e
                if self.raises:
                    raise Lost from e
            return memoryview(data).nbytes


def outlive_readers() -> None:
    """From now on, drop what cannot be written to standard output or standard error, instead of raising OSError."""
    sys.stdout = _lossy(sys.stdout)
    sys.stderr = _lossy(sys.stderr)


def require_reader() -> None:
    """Let the first failed write to standard output raise `Lost`. This is for a program whose only work is to print."""
    file = _file_of(sys.stdout)
    if file:
        file.raises = True


def loss() -> OSError | None:
    """Flush standard output, and return the error through which some of it was dropped, if any was."""
    file = _file_of(sys.stdout)
    if file is None:
        return None
    file.raises = False
    sys.stdout.flush()
    return file.error


def _file_of(stream: TextIO) -> LossyFile | None:
    raw = getattr(getattr(stream, 'buffer', None), 'raw', None)
    return raw if isinstance(raw, LossyFile) else None


def _lossy(stream: TextIO) -> TextIO:
    """Reopen one of the interpreter's standard streams so that it drops failed writes. Other streams are kept."""
    if not isinstance(stream, io.TextIOWrapper) or stream not in (sys.__stdout__, sys.__stderr__):
        return stream
    return io.TextIOWrapper(
        io.BufferedWriter(LossyFile(stream.fileno(), 'w', closefd=False)),
        encoding=stream.encoding,
        errors=stream.errors,
        line_buffering=stream.line_buffering or stream.write_through,
    )
