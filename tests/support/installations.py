"""A stand-in for an environment in which Kubeling is installed."""

from __future__ import annotations

import zlib
from pathlib import Path

from kcore.installation import Installation

RECORD = 'lib/kubeling-1.dist-info/RECORD'
SOURCES = b'a.py,sha256=first,1'


def installed(venv: Path) -> Installation:
    """Write the files of version 1, and return what a process that runs from them would record."""
    files = {'lib/kcore/__init__.py': b"__version__ = '1'\n", 'lib/library.py': b'', RECORD: SOURCES + b'\n'}
    for name, content in files.items():
        (venv / name).parent.mkdir(parents=True, exist_ok=True)
        (venv / name).write_bytes(content)
    python = venv.resolve().with_name('python3.11')
    python.touch()
    (venv / 'python').symlink_to(python)
    package, library = (str(venv / 'lib' / name) for name in ('kcore/__init__.py', 'library.py'))
    return Installation('1', package, zlib.crc32(SOURCES), str(venv / 'python'), str(python), [library])
