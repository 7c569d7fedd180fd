"""Reads a file to which other processes append."""

from pathlib import Path


class Tail:
    """A position in a growing file, which need not exist yet."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._offset = 0

    def lines(self) -> list[str]:
        """The whole lines that were appended since the last call."""
        try:
            with self._path.open('rb') as file:
                file.seek(self._offset)
                whole, newline, _ = file.read().rpartition(b'\n')
        except FileNotFoundError:
            return []
        self._offset += len(whole + newline)
        return whole.decode(errors='replace').splitlines()
