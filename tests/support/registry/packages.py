"""Programs that are installed on this machine, as entries of an image layer."""

import os
import re
import stat
import subprocess
import tarfile
from collections.abc import Iterable, Iterator
from pathlib import Path

from tests.support.registry.content import Entry

_LIBRARY = re.compile(r'(?:=> )?(/\S+) \(0x')
SKIPPED = frozenset(('test', 'idlelib', 'ensurepip', 'lib2to3', 'tkinter', 'site-packages', 'bitcode', 'llvmjit.so'))


def files(*paths: str) -> Iterator[Entry]:
    """Programs with the libraries that they load, and whole trees; each file at its own place, links followed."""
    seen = set[str]()
    waiting = list(paths)
    while waiting:
        path = waiting.pop(0)
        if path in seen:
            continue
        seen.add(path)
        if os.path.isdir(path):
            waiting += sorted(e.path for e in os.scandir(path) if e.name not in SKIPPED)
            yield Entry(path[1:], kind=tarfile.DIRTYPE)
            continue
        data = Path(path).read_bytes()
        yield Entry(path[1:], data, mode=stat.S_IMODE(os.stat(path).st_mode), mtime=int(os.stat(path).st_mtime))
        if data.startswith(b'\x7fELF'):
            waiting += _libraries(path)


def _libraries(path: str) -> list[str]:
    said = subprocess.run(['ldd', path], capture_output=True, text=True, check=False).stdout
    return [os.path.normpath(library) for library in _LIBRARY.findall(said)]


def without(entries: Iterable[Entry], lower: Iterable[Entry]) -> list[Entry]:
    """The entries that a lower layer does not have already."""
    there = {(e.name, e.data) for e in lower}
    return [e for e in entries if (e.name, e.data) not in there]
