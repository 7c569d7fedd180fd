"""Moves the descriptors of a file of the image to its copy, so that a reader such as `tail -f` sees later writes.

The kernel's overlayfs finds the copy at each read. The tracer sees no reads. So when a file is first opened for
writing, each process that reads it is interrupted, and opens the copy under the same descriptor at the same offset.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
from collections import defaultdict
from stat import S_IFREG

from kcore.tracing.answers import Injected, Steps
from kcore.tracing.system import AT_FDCWD, failure
from kcore.tracing.thread import Errand
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.threads import PodThread


def follow_copy(t: PodThread, node: Node) -> None:
    """Make the readers of a file change to its copy, before any of them runs another instruction."""
    original = t.view.read_in_image.pop(node, None)
    if original is None:
        return
    processes = defaultdict(list)
    for other in t.container.pod.threads.values():
        if other.container is t.container and not other.errand:  # an errand that is due moves all descriptors
            processes[other.process].append(other)
    for threads in processes.values():
        if any(other.last_opened is node for other in threads) or original in _descriptors(threads[-1]).values():
            errand = Errand(_move_all)
            for other in threads:
                errand.add(other)


def _descriptors(t: PodThread) -> dict[int, bytes]:
    """The path on the machine for each descriptor of a thread, which may close some meanwhile, or end."""
    found = {}
    with contextlib.suppress(FileNotFoundError, PermissionError, ProcessLookupError):
        for name in os.listdir(b'/proc/%d/fd' % t.tid):
            with contextlib.suppress(FileNotFoundError):
                found[int(name)] = os.readlink(b'/proc/%d/fd/%s' % (t.tid, name))
    return found


def _outdated(t: PodThread) -> set[int]:
    copied = t.view.overlays[0].copied
    return {fd for fd, path in _descriptors(t).items() if copied.get(path)}


def _move_all(t: PodThread) -> Steps:
    seen: set[int] = set()
    while due := _outdated(t) - seen:  # other processes may copy more files between two steps
        seen |= due
        for fd in due:
            try:
                yield from _move(t, fd)
            except OSError as e:
                t.container.report(f'read of a changed file of the image ({e.strerror})')
        yield Injected('close', -1)  # gVisor repeats the call that was interrupted only if the latest one has failed
    return 0


def _move(t: PodThread, fd: int) -> Steps:
    node = t.view.opened(t, fd)
    if node.kind != S_IFREG or not node.tree.remembers:
        return 0
    copy = t.container.pod.lender.lend(os.open(node.host, os.O_RDONLY))  # the writer may rename or remove it
    flags = yield from _call('fcntl', fd, fcntl.F_GETFL)
    if flags & (os.O_ACCMODE | os.O_PATH):
        return 0
    closes_at_exec = yield from _call('fcntl', fd, fcntl.F_GETFD)
    offset = yield from _call('lseek', fd, 0, os.SEEK_CUR)
    t.used = 0  # the path of the previous descriptor is no longer needed
    new = yield from _call('openat', AT_FDCWD, t.put(copy.path + b'\0'), flags & ~os.O_NOFOLLOW)
    result = yield Injected('lseek', new, offset, os.SEEK_SET)
    if result >= 0:
        result = yield Injected('dup3', new, fd, os.O_CLOEXEC if closes_at_exec else 0)
    yield Injected('close', new)
    if result < 0:
        raise failure(-result)
    return 0


def _call(name: str, *arguments: int) -> Steps:
    result = yield Injected(name, *arguments)
    if result < 0:
        raise failure(-result)
    return result
