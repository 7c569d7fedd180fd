"""Answers the system calls that name a covered file, by making them on its cover. Linux only."""

import errno
import os
import shutil
import struct
from contextlib import suppress

from kcore.tracing import seccomp, system
from kcore.tracing.notifications import Notification
from kubeling.guard.addresses import launcher
from kubeling.guard.home.cover import PATH_ARGUMENTS, Cover, seen_from_here

_INT = 0xFFFFFFFF
_USUAL_PATH_BYTES = 256
_RENAME_NOREPLACE = 1
_OPEN_HOW = struct.Struct('QQ')
"""The start of struct open_how: the flags and the mode."""
_LOADED_FIRST = b'/etc/ld.so.cache'
"""The file that each program with shared libraries opens as it starts."""


class FileCalls:
    """The part of the filter that covers files."""

    def __init__(self, cover: Cover) -> None:
        self._cover = cover
        self.unprivileged: dict[str, None] = {}
        """The programs that have started without the privileges that they would have gained."""
        self.rules = (
            seccomp.answer_if_any('openat', 2, os.O_DIRECTORY, seccomp.ALLOW, otherwise=seccomp.NOTIFY),
            seccomp.filter_rule(PATH_ARGUMENTS, seccomp.NOTIFY),
        )

    def answer(self, call: Notification) -> None:
        """Raises OSError, which is the call's answer."""
        places = PATH_ARGUMENTS[call.call]
        try:
            paths = [_text(call.tid, call.arguments[place]) for _, place in places]
        except OSError:  # the kernel refuses a bad pointer itself, and does not let us read every process
            paths = []
        if _LOADED_FIRST in paths:
            self._note_privileges(call.tid)
        if not any(map(self._cover.concerns, paths)):
            call.leave_to_kernel()
            return
        named = [
            seen_from_here(call.tid, call.arguments, at, path) for (at, _), path in zip(places, paths, strict=True)
        ]
        meant = [self._cover.of(call.call, path) or path for path in named]
        if meant == named:
            call.leave_to_kernel()
        elif system.status_field(call.tid, b'Uid') != os.getuid():  # the call would have this process's rights
            raise system.failure(errno.EACCES)
        elif call.call in {'open', 'creat', 'openat', 'openat2'}:
            _open(call, *meant)
        else:
            _change(call, meant)

    def _note_privileges(self, tid: int) -> None:
        with suppress(OSError):  # it has ended
            program = os.readlink(f'/proc/{tid}/exe')
            if launcher.gains_privileges(program) and system.status_field(tid, b'NoNewPrivs') == 1:
                self.unprivileged[program] = None


def _text(tid: int, address: int) -> bytes:
    """A string of another process. Raises OSError."""
    text, end, _ = system.read_memory(tid, address, _USUAL_PATH_BYTES).partition(b'\0')
    return text if end else system.read_memory(tid, address, system.PATH_MAX).partition(b'\0')[0]


def _open(call: Notification, path: str) -> None:
    _, place = PATH_ARGUMENTS[call.call][0]
    flags, mode = call.arguments[place + 1 : place + 3]
    if call.call == 'creat':
        mode = flags
        flags = os.O_CREAT | os.O_WRONLY | os.O_TRUNC
    elif call.call == 'openat2':
        flags, mode = _OPEN_HOW.unpack(system.read_memory(call.tid, flags, _OPEN_HOW.size))
    flags &= _INT & ~os.O_PATH  # the kernel passes on no descriptor of that kind
    descriptor = os.open(path, flags, mode & 0o7777)
    try:
        call.answer(call.give(descriptor, flags & os.O_CLOEXEC))
    finally:
        os.close(descriptor)


def _change(call: Notification, paths: list[str]) -> None:
    arguments: list[object] = list(call.arguments)
    for (_, place), path in zip(PATH_ARGUMENTS[call.call], paths, strict=True):
        arguments[place] = os.fsencode(path)  # it is absolute, so the descriptor is not used
    if call.call.startswith('symlink'):
        arguments[0] = _text(call.tid, call.arguments[0])
    try:
        system.call(call.call, *arguments)
    except OSError as e:
        flags = call.arguments[4] & _INT if call.call == 'renameat2' else 0
        if e.errno != errno.EXDEV or not call.call.startswith('rename') or flags & ~_RENAME_NOREPLACE:
            raise
        if flags and os.path.lexists(paths[1]):
            raise system.failure(errno.EEXIST) from None
        _move(*paths)
    call.answer()


def _move(source: str, target: str) -> None:
    """Rename a file that lies in one folder with its target for the caller, and on another file system in truth."""
    new = f'{target}.{os.getpid()}.new'
    shutil.copy2(source, new, follow_symlinks=False)
    os.replace(new, target)
    os.unlink(source)
