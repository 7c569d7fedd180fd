"""Lists the directories whose entries are not those of one directory of the machine.

Entries are ordered by a hash of their names, and the hash of the last one becomes the offset of the open directory.
So a listing goes on correctly after a fork, a seek, or the removal of entries, and the tracer need not see a close.
Source: getdents(2).
"""

import bisect
import errno
import itertools
import operator
import os
import struct
import zlib
from stat import S_IFDIR

from kcore.tracing.answers import PROCEED, Answer, InjectedCall, Steps
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.threads import PodThread

_FIRST = 1 << 30
_END = _FIRST + (3 << 28)
"""Offsets outside this range are the kernel's: the listing began while the directory was plain.
/proc takes no offset of more than 31 bits."""
_HEAD = struct.Struct('=QqH')
"""The start of struct linux_dirent64: d_ino, d_off and d_reclen."""

_Row = tuple[int, bytes, int, int]
"""An entry: the offset after it, its name, its kind and its inode."""


def getdents(t: PodThread) -> Answer:
    node = t.view.opened(t, t.integer(0))
    if node.kind != S_IFDIR or node.tree.is_plain(node):
        return PROCEED
    return _list(t, t.integer(0), node)


def _offset(t: PodThread, fd: int) -> Steps:
    info = os.open(b'/proc/%d/fdinfo/%d' % (t.tid, fd), os.O_RDONLY)
    try:
        words = os.read(info, 64).split()
    finally:
        os.close(info)
    if words[0] == b'pos:':
        return int(words[1])
    return (yield InjectedCall('lseek', fd, 0, os.SEEK_CUR))  # gVisor does not show it


def _list(t: PodThread, fd: int, directory: Node) -> Steps:
    offset = yield from _offset(t, fd)
    if offset == _END:
        return 0
    if offset and not _FIRST <= offset < _END and not directory.tree.hides_entries:
        return (yield PROCEED)
    rows = t.listings.pop((fd, offset), None) or _rows(t, directory)
    data = bytearray()
    rest = (rows[at] for at in range(bisect.bisect_left(rows, (offset + 1,)), len(rows)))
    for place, alike in itertools.groupby(rest, operator.itemgetter(0)):  # no offset lies between equal hashes
        records = b''.join([_record(row, old=t.call == 'getdents') for row in alike])
        if len(data) + len(records) > t.arguments[2] & 0xFFFFFFFF:
            if not data:
                return -errno.EINVAL
            t.listings = {key: kept for key, kept in t.listings.items() if key[0] != fd} | {(fd, offset): rows}
            break
        data += records
        offset = place
    else:
        offset = _END
    t.write(t.arguments[1], data)
    result = yield InjectedCall('lseek', fd, offset, os.SEEK_SET)
    return result if result < 0 else len(data)


def _rows(t: PodThread, directory: Node) -> list[_Row]:
    rows = [(_place(name), name, kind, inode) for name, kind, inode in directory.tree.entries(t, directory)]
    rows.append((_FIRST, b'.', S_IFDIR, directory.inode or 1))
    rows.append((_FIRST + 1, b'..', S_IFDIR, directory.parent.inode or 1))
    rows.sort()
    return rows


def _place(name: bytes) -> int:
    """The offset after an entry. Numbers keep their order, in which ps shows processes."""
    is_number = name.isdigit() and len(name) < 9 and not name.startswith(b'0')
    return _FIRST + 2 + (int(name) + (1 << 29) if is_number else zlib.crc32(name) >> 3)


def _record(row: _Row, *, old: bool) -> bytes:
    offset, name, kind, inode = row
    size = _HEAD.size + len(name) + 2 + 7 & ~7  # with the end of the name and d_type, in whole words
    padded = name.ljust(size - _HEAD.size - 1, b'\0')
    code = b'%c' % (kind >> 12)  # d_type, as IFTODT makes it
    return _HEAD.pack(inode, offset, size) + (padded + code if old else code + padded)
