"""Files that a command line names."""

from __future__ import annotations

from pathlib import Path

from kcore.env import Env
from kctl.errors import CliError


def read(path: Path) -> bytes:
    """Read a file that the command line names. Raises CliError."""
    try:
        return Env.real().disk.read(path)
    except OSError as e:
        raise CliError(f'error reading {path}: {(e.strerror or str(e)).lower()}') from None
