"""Files that a command line names, and the scripts that Kubeling writes."""

import os
from pathlib import Path

from kclient.blocking.errors import CommandError
from kcore import textfile
from kcore.env import Env
from kcore.env.disk import FILE_BYTES_MAX, read_standard_input

LAUNCHER_HEAD = b'#!/bin/sh\n# Written by Kubeling.\n'
LAUNCHER_BYTES_MAX = 64 * 1024


def read_argument_file(path: Path, bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Read a file that the command line names. Raises CommandError."""
    try:
        return Env.real().disk.read(path, bytes_max)
    except OSError as e:
        raise _unreadable(path, e) from None


def read_input(bytes_max: int = FILE_BYTES_MAX) -> bytes:
    """Read standard input. Raises CommandError."""
    try:
        return read_standard_input(bytes_max)
    except OSError as e:
        raise _unreadable('standard input', e) from None


def read_argument_text(path: Path | None, errors: str = 'strict') -> str:
    """Read the text of a file that the command line names, or of standard input for None. Raises CommandError."""
    try:
        return textfile.decode(read_argument_file(path) if path else read_input(), path or 'standard input', errors)
    except textfile.NotUtf8 as e:
        raise CommandError(str(e)) from None


def _unreadable(name: object, error: OSError) -> CommandError:
    reason = error.strerror or str(error)
    return CommandError(f'error reading {name}: {reason[:1].lower()}{reason[1:]}')


def git_warning(path: Path, content: str) -> list[str]:
    """A warning if `git add` would take a file with secret content; empty if it would not."""
    path = Path(os.path.realpath(path))
    if not (path.is_file() and any((folder / '.git').exists() for folder in path.parents)):
        return []
    import subprocess  # noqa: PLC0415 — most commands start no program

    argv = ['git', '-c', 'core.fsmonitor=false', '-C', str(path.parent), 'check-ignore', '-q', f'./{path.name}']
    try:
        code = subprocess.run(argv, stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode  # noqa: S603
    except FileNotFoundError:  # Git is not installed
        return []
    return [f'! {path} has {content}, and Git does not ignore it; add it to .gitignore.'] if code == 1 else []


def is_launcher(path: Path, env: Env) -> bool:
    """Whether a file is one of the scripts that run Kubeling under another program's name."""
    is_short = path.is_file() and path.stat().st_size <= LAUNCHER_BYTES_MAX
    return is_short and env.disk.read(path).startswith(LAUNCHER_HEAD)
