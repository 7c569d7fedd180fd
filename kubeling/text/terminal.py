"""The console on which chaos runs, scripts and benchmarks draw their tables and bars."""

from typing import TextIO

from rich.console import Console

WIDTH_MAX = 100


def console(stream: TextIO) -> Console:
    """A console that is as wide as the terminal, but at most WIDTH_MAX columns. It takes no text for markup."""
    made = Console(file=stream, markup=False, emoji=False, highlight=False)
    made.size = (min(made.width, WIDTH_MAX) if made.is_terminal else WIDTH_MAX, made.height)
    return made
