"""Reads a program's file, and plans the calls by which the launcher maps it.

Source: elf(5), execve(2) for scripts.
"""

import errno
import functools
import mmap
import os
from collections.abc import Iterator
from typing import NamedTuple

from kcore.tracing.executables import ELF_HEADER, ElfHeader
from kcore.tracing.syscalls import SYSCALL_NUMBERS
from kcore.tracing.system import MAP_FIXED, PATH_MAX, failure
from knode.runtime.tracer.loader.launcher import (
    ET_EXEC,
    MACHINE,
    MAGIC,
    OPENED,
    PF_R,
    PF_W,
    PF_X,
    PT_GNU_STACK,
    PT_LOAD,
    ROW,
    SEGMENT,
)

_FIRST_LINE_BYTES = 256
_SEGMENTS_MAX = 64
_ET_DYN = 3
_PT_INTERP = 3
_PAGE = mmap.PAGESIZE
_PROTECTIONS = {PF_R: mmap.PROT_READ, PF_W: mmap.PROT_WRITE, PF_X: mmap.PROT_EXEC}


class Script(NamedTuple):
    """A file that begins with `#!`."""

    words: list[bytes]
    """The interpreter, and perhaps one argument."""


class Binary(NamedTuple):
    """An ELF file, with the addresses that it has once it is mapped."""

    rows: bytes
    """The calls that map the opened file, and close it."""
    entry: int
    headers: int
    """The address of the segments' headers."""
    header_count: int
    loader: bytes
    runs_stack: bool
    """Whether it asks for an executable stack."""


class _Segment(NamedTuple):
    kind: int
    flags: int
    offset: int
    address: int
    physical: int
    file_bytes: int
    memory_bytes: int
    alignment: int


@functools.lru_cache(256)
def row(call: str, *arguments: int) -> bytes:
    return ROW.pack(SYSCALL_NUMBERS[call], *arguments, *[0] * (6 - len(arguments)))


def with_descriptor(rows: bytes, fd: int) -> bytes:
    """The rows of a binary for a file that the process has open already."""
    calls = ROW.iter_unpack(rows)
    return b''.join(ROW.pack(*(fd if value == OPENED else value for value in call)) for call in calls)


def read(fd: int, base: int) -> Script | Binary:
    """Read a program. One that is position-independent is to be mapped at `base`. Raises OSError."""
    start = os.pread(fd, _FIRST_LINE_BYTES, 0)
    if start.startswith(b'#!'):
        return _script(start[2:].partition(b'\n')[0].partition(b'\0')[0].strip(b' \t'))
    if not start.startswith(MAGIC) or len(start) < ELF_HEADER.size:
        raise failure(errno.ENOEXEC)
    header = ElfHeader(*ELF_HEADER.unpack_from(start))
    entry = header.e_entry
    table = header.e_phoff
    size = header.e_phentsize
    count = header.e_phnum
    is_native = header.e_type in {ET_EXEC, _ET_DYN} and header.e_machine == MACHINE and size == SEGMENT.size
    if not is_native or count > _SEGMENTS_MAX or table + size * count > os.fstat(fd).st_size:
        raise failure(errno.ENOEXEC)
    segments = [_Segment(*fields) for fields in SEGMENT.iter_unpack(os.pread(fd, size * count, table))]
    loaded = [s for s in segments if s.kind == PT_LOAD]
    # No address has more than 56 bits, and a larger number of a damaged file would not fit into a row.
    if not loaded or any((entry | s.offset | s.address | s.file_bytes | s.memory_bytes) >> 56 for s in segments):
        raise failure(errno.ENOEXEC)
    shift = base if header.e_type == _ET_DYN else 0
    holder = next((s for s in loaded if s.offset <= table < s.offset + s.file_bytes), loaded[0])
    loader = next((os.pread(fd, PATH_MAX, s.offset) for s in segments if s.kind == _PT_INTERP), b'')
    return Binary(
        rows=b''.join(call for s in loaded for call in _map(s, shift)) + row('close', OPENED),
        entry=entry + shift,
        headers=holder.address - holder.offset + table + shift,
        header_count=count,
        loader=loader.partition(b'\0')[0],
        runs_stack=any(s.kind == PT_GNU_STACK and s.flags & PF_X for s in segments),
    )


def _script(line: bytes) -> Script:
    interpreter = line.replace(b'\t', b' ').partition(b' ')[0]
    if not interpreter:
        raise failure(errno.ENOEXEC)
    argument = line[len(interpreter) :].lstrip(b' \t')
    return Script([interpreter, argument] if argument else [interpreter])


def _map(segment: _Segment, shift: int) -> Iterator[bytes]:
    protection = sum(right for flag, right in _PROTECTIONS.items() if segment.flags & flag)
    flags = mmap.MAP_PRIVATE | MAP_FIXED
    in_page = segment.address % _PAGE
    start = segment.address + shift - in_page
    offset = segment.offset - in_page
    size = segment.file_bytes + in_page
    zeros = segment.memory_bytes - segment.file_bytes
    rest = size % _PAGE if zeros else 0  # the page in which the zeros begin is read instead of mapped
    mapped = size - rest
    if mapped:
        yield row('mmap', start, mapped, protection, flags, OPENED, offset)
    if zeros:
        yield row('mmap', start + mapped, rest + zeros, protection | mmap.PROT_WRITE, flags | mmap.MAP_ANON, -1)
    if rest and segment.file_bytes:
        yield row('pread64', OPENED, start + mapped, rest, offset + mapped)
