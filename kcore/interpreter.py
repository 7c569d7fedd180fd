"""The optional modules of CPython that Kubeling needs. A build from source leaves out those whose library is missing.

This module must load on such a Python, and before any dependency is installed.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from importlib.util import find_spec

MODULES = {
    'compression.zstd': ('_zstd', 'libzstd-dev'),
    'ctypes': ('_ctypes', 'libffi-dev'),
    'sqlite3': ('_sqlite3', 'libsqlite3-dev'),
    'ssl': ('_ssl', 'libssl-dev'),
    'zlib': ('zlib', 'zlib1g-dev'),
}
"""The compiled part of each module, and the package of Debian that its build needs."""


def complaint(probe: Callable[[str], object] = import_module) -> str:
    """What this Python lacks, and how to get one that has it; empty if it lacks nothing."""
    missing = [name for name, (compiled, _) in MODULES.items() if not _has(compiled, probe)]
    if not missing:
        return ''
    packages = ' '.join(MODULES[name][1] for name in missing)
    return (
        f'Kubeling needs {", ".join(missing)}, which this Python lacks: {sys.executable}\n'
        f'Get a complete one with `uv python install {sys.version_info.major}.{sys.version_info.minor}`, or build '
        f'Python again after installing the headers (on Debian: {packages}). Then make a new virtual environment.'
    )


@contextmanager
def checked(error: Callable[[str], BaseException] = SystemExit) -> Iterator[None]:
    """Raise `error` with the complaint, in place of the imports in the block.

    Loading the modules would slow down every start, so they are only looked for, unless an import fails.
    """
    if text := complaint(find_spec):
        raise error(text)
    try:
        yield
    except ImportError:
        if text := complaint():
            raise error(text) from None
        raise


def _has(name: str, probe: Callable[[str], object]) -> bool:
    try:
        return probe(name) is not None
    except ImportError:  # its shared library is missing
        return False
