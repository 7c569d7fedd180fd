"""Marks each line of the product that this process runs. `recording` compiles this file into each package's cache.

The marks are bytes of a file that all processes map. So they count at once, also those of a fork that has another
user and root directory, or that is killed. Python reports each line only once, so later runs of it cost nothing.
"""

import fcntl
import marshal
import mmap
import os
import sys
from types import CodeType

FOLDER = 'build/coverage'
MARKS = f'{FOLDER}/marks'
"""Has a byte for each line of the product. A recording holds a lock on this file."""
PLACES = f'{FOLDER}/places'
"""For each file of the product, the offset in MARKS of its line 0, and the number of its last line."""
TOOL = 3
"""An identifier of `sys.monitoring` that no debugger, profiler or coverage.py asks for."""


def start(checkout: str) -> None:
    """Begin to mark, if a recording runs in the checkout and this process can reach its files."""
    monitoring = sys.monitoring
    if monitoring.get_tool(TOOL) is not None:
        return
    try:
        with open(os.path.join(checkout, MARKS), 'r+b') as file, open(os.path.join(checkout, PLACES), 'rb') as index:
            if not _is_locked(file.fileno()):  # the recording was killed
                return
            marks = mmap.mmap(file.fileno(), 0, trackfd=False)
            places = marshal.loads(index.read())
    except OSError:  # as in a container, or in a copy of the packages
        return
    prefix = os.path.join(checkout, '')

    def at_start(code: CodeType, _offset: int) -> object:
        if code.co_filename.removeprefix(prefix) in places:
            monitoring.set_local_events(TOOL, code, monitoring.events.LINE)
        return monitoring.DISABLE

    def at_line(code: CodeType, line: int) -> object:
        offset, last_line = places[code.co_filename.removeprefix(prefix)]
        if line <= last_line:  # the file may have grown since
            marks[offset + line] = 1
        return monitoring.DISABLE

    monitoring.use_tool_id(TOOL, 'kubeling')
    monitoring.register_callback(TOOL, monitoring.events.PY_START, at_start)
    monitoring.register_callback(TOOL, monitoring.events.LINE, at_line)
    monitoring.set_events(TOOL, monitoring.events.PY_START)
    frame = sys._getframe().f_back
    while frame is not None:  # the package, and the program that imports it, have started already
        at_start(frame.f_code, 0)
        frame = frame.f_back


def _is_locked(descriptor: int) -> bool:
    try:
        fcntl.flock(descriptor, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    return False
