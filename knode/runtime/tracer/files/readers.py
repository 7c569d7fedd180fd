"""Moves the descriptors of a file of the image to its copy, so that a reader such as `tail -f` sees later writes.

The kernel's overlayfs finds the copy at each read. The tracer sees no reads. So when a file is first opened for
writing, each process that reads it is interrupted, and opens the copy under the same descriptor at the same offset.
"""

import contextlib
import fcntl
import os
from collections import defaultdict
from stat import S_IFREG

from kcore.tracing.answers import InjectedCall, Steps
from kcore.tracing.system import failure
from kcore.tracing.thread import InjectedSequence
from knode.runtime.tracer.files import handing, locks
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.threads import PodThread


def follow_copy(t: PodThread, node: Node) -> None:
    """Make the readers of a file change to its copy, before any of them runs another instruction."""
    original = t.view.read_in_image.pop(node, None)
    if original is None:
        return
    processes = defaultdict(list)
    for other in t.container.pod.threads.values():
        if other.container is t.container:
            processes[other.process].append(other)
    locked: dict[locks.Lock, Held] = {}
    for threads in processes.values():
        descriptors = [fd for fd, path in _descriptors(threads[-1]).items() if path == original]
        if not (descriptors or any(other.last_opened is node for other in threads)):
            continue
        mover = _mover_of(threads)
        for lock in filter(None, (locks.held_by(threads[-1], fd) for fd in descriptors)):
            if lock not in locked:
                locked[lock] = locks.open_locked(node.host, lock)
            mover.locked[lock] = locked[lock]


class _Mover:
    """The steps of an errand that moves all outdated descriptors of a process."""

    def __init__(self) -> None:
        self.locked: dict[locks.Lock, Held] = {}
        """The open copy for each lock of the process. The tracer closes it when the last such errand has ended."""

    def __call__(self, t: PodThread) -> Steps:
        return _move_all(t, self.locked)


def _mover_of(threads: list[PodThread]) -> _Mover:
    """The steps of the errand that is due for the threads of a process, or of a new one."""
    errand = next((t.errand for t in threads if t.errand), None) or InjectedSequence(_Mover())
    for t in threads:
        if not t.errand:
            errand.add(t)
    assert isinstance(errand.steps_of, _Mover)
    return errand.steps_of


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


def _move_all(t: PodThread, locked: dict[locks.Lock, Held]) -> Steps:
    seen: set[int] = set()
    while due := _outdated(t) - seen:  # other processes may copy more files between two steps
        seen |= due
        for fd in due:
            try:
                yield from _move(t, fd, locked)
            except OSError as e:
                t.container.report(f'read of a changed file of the image ({e.strerror})')
        yield InjectedCall(
            'close', -1
        )  # gVisor repeats the call that was interrupted only if the latest one has failed
    return 0


def _move(t: PodThread, fd: int, locked: dict[locks.Lock, Held]) -> Steps:
    node = t.view.opened(t, fd)
    if node.kind != S_IFREG or not node.tree.remembers:
        return 0
    copy = Held(os.open(node.host, os.O_PATH))  # the writer may rename or remove it
    flags = yield from handing.call('fcntl', fd, fcntl.F_GETFL)
    if flags & (os.O_ACCMODE | os.O_PATH):
        return 0
    closes_at_exec = yield from handing.call('fcntl', fd, fcntl.F_GETFD)
    offset = yield from handing.call('lseek', fd, 0, os.SEEK_CUR)
    t.used = 0  # the path of the previous descriptor is no longer needed
    lock = locks.held_by(t, fd) if locked else None
    if lock and lock in locked:
        new = yield from handing.hand_over(t, locked[lock])
    else:
        new = yield from handing.open_by_tracer(t, copy.link, flags)
    result = yield InjectedCall('lseek', new, offset, os.SEEK_SET)
    if result >= 0:
        result = yield InjectedCall('dup3', new, fd, os.O_CLOEXEC if closes_at_exec else 0)
    yield InjectedCall('close', new)
    if result < 0:
        raise failure(-result)
    return 0
