"""Reading and following the log of a container.

A reader starts in the live file, as upstream does. A follower then goes through every later file. It locks the file
that it reads, which keeps the shim from deleting that file and the newer ones (`knode.runtime.shim.logs`). If it falls
behind further than the shim allows, a line in the stream reports the gap; upstream reports read errors there too.
Source: pkg/kubelet/kuberuntime/logs/logs.go.
"""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable
from pathlib import Path

import structlog

from kcore.tasks import first
from knode.logs.live.files import OpenFile, create, open_first
from knode.logs.live.records import Formatter, LogOptions
from knode.node.linux.inotify import DirectoryWatch
from knode.runtime.shim.logs import BACKLOG_FILES_MAX, FILE_BYTES_MAX, FILES_MAX, drop_backlog

log = structlog.get_logger('knode.logs')

CHECK_S = 1.0
"""The interval at which a followed log is checked if no change is signalled."""
GAP = (
    'kubeling: log lines are missing here: they were deleted before this client read them '
    f'(at most {BACKLOG_FILES_MAX * FILE_BYTES_MAX >> 20} MiB are kept for a slow client, less on a full disk)'
)


async def read_log(
    path: Path, options: LogOptions, ended: Callable[[], bool], changed: asyncio.Event
) -> AsyncGenerator[bytes]:
    """Yield a container's log as chunks of text, up to the byte limit or the end of the log.

    A followed log ends when `ended()` is true.

    changed:  set when the result of `ended` may have changed.
    """
    if options.follow and not ended():
        create(path)
    file = open_first(path, 0, 1)  # there is no live file for a moment of each rotation
    if file is None:
        return
    if options.tail_lines is not None:
        file.seek_tail(options.tail_lines)
    formatter = Formatter(options)
    blocks = _follow(path, file, ended, changed) if options.follow else _once(file, options.tail_lines)
    try:
        async for block in blocks:
            text = formatter.notice(GAP) if block is None else formatter.text(block)
            if text:
                yield text
            if formatter.full:
                return
            await asyncio.sleep(0)  # a fast client must not keep the agent from its other work
    finally:
        await blocks.aclose()
        drop_backlog(str(path))


async def _once(file: OpenFile, left: int | None) -> AsyncGenerator[bytes | None]:
    """Yield blocks with at most `left` records in all. The container may have written more since the tail was found."""
    with contextlib.closing(file):
        for block in file.read():
            if left is not None:
                count = block.count(b'\n')
                if count >= left:
                    yield block.removesuffix(block.split(b'\n', left)[-1])
                    return
                left -= count
            yield block


async def _follow(
    path: Path, file: OpenFile, ended: Callable[[], bool], changed: asyncio.Event
) -> AsyncGenerator[bytes | None]:
    """Yield blocks of records from `file` and its successors as they are written; None stands for a gap."""
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: file.close())  # noqa: PLW0108 — `file` changes
        watch = DirectoryWatch(path.parent)
        try:
            stack.enter_context(watch)
        except OSError as e:  # other programs have used up the user's inotify instances or watches
            log.info('log is polled', path=str(path), err=str(e))
        while True:
            watch.changed.clear()
            changed.clear()
            # Both are checked first, so that the read covers the last write.
            over = ended()
            complete = not file.live
            for block in file.read():
                yield block
            newer = file.successor() if complete else None
            if complete and newer is None and file.deleted:
                newer = open_first(path, *reversed(range(FILES_MAX)))
                if newer is None:  # the whole log is deleted
                    if file.full:
                        yield None
                    return
                file.close()
                file = newer
                yield None
            elif newer is not None:
                file.close()
                file = newer
            elif complete or file.live:  # otherwise it was rotated during the read
                if over:
                    return
                await first(watch.changed.wait(), changed.wait(), asyncio.sleep(CHECK_S))
