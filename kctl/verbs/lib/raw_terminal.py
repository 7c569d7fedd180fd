"""Lends the terminal of standard input to a program in a container. However that ends, the terminal is restored."""

import contextlib
import os
import signal
import sys
import termios
import tty
from collections.abc import Callable, Iterator
from typing import NoReturn

UNKNOWN_COLUMNS = 80
UNKNOWN_LINES = 24
"""The size for a terminal that was never given one."""


class Terminal:
    def __init__(self) -> None:
        self.resized, self._notes = os.pipe()
        """`resized` is readable while there is a size that `take_size` has not returned."""
        os.set_blocking(self._notes, False)
        self.note_resize()

    def note_resize(self, _number: int = 0, _frame: object = None) -> None:
        with contextlib.suppress(BlockingIOError):  # it is readable already
            os.write(self._notes, b'.')

    def take_size(self) -> tuple[int, int]:
        """The columns and lines. Call it only while `resized` is readable."""
        os.read(self.resized, 4096)
        lines, columns = termios.tcgetwinsize(sys.stdin)
        return columns or UNKNOWN_COLUMNS, lines or UNKNOWN_LINES

    def close(self) -> None:
        os.close(self.resized)
        os.close(self._notes)


@contextlib.contextmanager
def raw_terminal() -> Iterator[Terminal]:
    """Put the terminal into raw mode during the block, so that every key goes to the other side as it is."""
    with contextlib.ExitStack() as undo:
        terminal = undo.enter_context(contextlib.closing(Terminal()))
        for number in (signal.SIGWINCH, signal.SIGTERM, signal.SIGQUIT):
            handler: Callable[[int, object], None] = terminal.note_resize if number == signal.SIGWINCH else _exit
            undo.callback(signal.signal, number, signal.signal(number, handler))
        undo.callback(termios.tcsetattr, sys.stdin, termios.TCSADRAIN, termios.tcgetattr(sys.stdin))
        tty.setraw(sys.stdin, termios.TCSANOW)  # the default would discard what was typed ahead
        yield terminal


def _exit(number: int, _frame: object) -> NoReturn:
    raise SystemExit(128 + number)
