"""Files that a command line names, and the user's folders."""

from __future__ import annotations

import os
from pathlib import Path

from kcore.env import Env
from kctl.errors import CliError


def read(path: Path) -> bytes:
    """Read a file that the command line names. Raises CliError."""
    try:
        return Env.real().disk.read(path)
    except OSError as e:
        raise CliError(f'error reading {path}: {(e.strerror or str(e)).lower()}') from None


def user_folder(variable: str, default: str) -> Path:
    """Kubeling's folder in one of the user's directories. Source: the XDG Base Directory Specification."""
    named = os.environ.get(variable, '')
    return (Path(named) if os.path.isabs(named) else Path.home() / default) / 'kubeling'
