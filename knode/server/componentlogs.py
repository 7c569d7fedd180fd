"""The log of a component that is shown as a mirror pod. All its runs append to one file of plain lines."""

import asyncio
import contextlib
import mmap
import os
import re
from collections.abc import AsyncGenerator, Callable

from kcore.contracts.components import Run, Runs
from knode.logs.live.records import Formatter, LogOptions

READ_BYTES = 1 << 17
POLL_S = 0.2
_TIME = re.compile(rb'"ts": "(\d{4}-\d\d-\d\dT[\d:.]+Z)"')


async def read_log(runs: Runs, run: Run, options: LogOptions, ended: Callable[[], bool]) -> AsyncGenerator[bytes]:
    """The text of the latest or the previous run. As with a container, it begins in the run's newest file."""
    formatter = Formatter(options)
    stamp = run.started.encode()
    blocks = _blocks(runs, run, options.tail_lines, ended if options.follow else lambda: True)
    async with contextlib.aclosing(blocks):
        async for block in blocks:
            records = []
            for line in block.removesuffix(b'\n').split(b'\n'):  # a line without a time belongs to the one before
                found = _TIME.search(line)
                stamp = found[1] if found else stamp
                records.append(b'%s stderr F %s' % (stamp, line))
            text = formatter.text(b'\n'.join(records))
            if text:
                yield text
            if formatter.full:
                return
            await asyncio.sleep(0)


async def _blocks(runs: Runs, run: Run, tail: int | None, ended: Callable[[], bool]) -> AsyncGenerator[bytes]:
    """Blocks of whole lines. The previous run ends where the latest begins, which may be in the rotated file."""
    is_latest = run is runs.latest
    border = runs.latest.log_inode
    path = runs.log if is_latest or _inode(runs.log) == border else f'{runs.log}.1'
    try:
        fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return
    try:
        found = os.fstat(fd)
        if not is_latest and found.st_ino != border:
            return
        end = found.st_size if is_latest else min(found.st_size, runs.latest.log_offset)
        at = min(end, run.log_offset) if found.st_ino == run.log_inode else 0
        at = at if tail is None else _tail(fd, at, end, tail)
        over = not is_latest or ended()
        rotated = False
        while True:
            while block := os.pread(fd, min(READ_BYTES, end - at), at):
                lines = block[: block.rfind(b'\n') + 1] or block
                at += len(lines)
                yield lines
            if over or rotated:
                break
            await asyncio.sleep(POLL_S)
            # Both are checked first, so that the read covers the last write.
            over = ended()
            rotated = _inode(path) not in {0, found.st_ino}
            end = max(at, os.fstat(fd).st_size)
    finally:
        os.close(fd)
    if rotated:
        async with contextlib.aclosing(_blocks(runs, run, None, ended)) as newer:
            async for block in newer:
                yield block


def _tail(fd: int, start: int, end: int, lines: int) -> int:
    """The offset of the last lines between two offsets."""
    if start == end:
        return start
    with mmap.mmap(fd, end, access=mmap.ACCESS_READ) as text:
        at = end - 1
        while lines and at >= 0:
            at = text.rfind(b'\n', start, at)
            lines = lines - 1
    return max(start, at + 1)


def _inode(path: str) -> int:
    try:
        return os.stat(path).st_ino
    except FileNotFoundError:
        return 0
