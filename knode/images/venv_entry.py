"""Entry point of `venv:` images: runs the container's `args` as a command, or passes them to the environment's Python.

It runs inside the container, because the first argument may name a file in a volume.
"""

import os
import signal
import sys


def is_command(name: str) -> bool:
    """Whether an argument names a command, and not an option of Python or a script, zip file or package for it."""
    if name.startswith('-') or os.path.isfile(f'{name}/__main__.py'):
        return False
    if not os.path.isfile(name):
        return '/' not in name and any(os.access(f'{directory}/{name}', os.X_OK) for directory in os.get_exec_path())
    if name.endswith('.py') or not os.access(name, os.R_OK | os.X_OK):
        return False
    with open(name, 'rb') as file:
        first_line = file.readline(256)
    return first_line.startswith(b'\x7fELF') or (first_line.startswith(b'#!') and b'python' not in first_line)


def main(args: list[str]) -> None:
    argv = args if args and is_command(args[0]) else [sys.executable, *args]
    for ignored_by_python in (signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(ignored_by_python, signal.SIG_DFL)
    try:
        os.execvp(argv[0], argv)  # noqa: S606 — the container's own command
    except OSError as e:
        sys.exit(f'exec {argv[0]}: {e.strerror}')


if __name__ == '__main__':
    main(sys.argv[1:])
