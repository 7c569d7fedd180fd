"""Gives a thread a descriptor for a file that the kernel would not let the thread open.

The rules of a confined container (`confinement`) are fixed at its start, and name only its own mounts. So the tracer
opens all else that the container may have, and sends the open file over a Unix socket. Each function that returns
steps raises OSError, and returns the thread's new descriptor.
"""

import errno
import itertools
import os
import re
import socket
import struct
from stat import S_IFIFO, S_IFLNK, S_IFREG

from kcore.tracing.answers import InjectedCall, Steps
from kcore.tracing.system import AT_FDCWD, failure
from knode.node.linux import host, passing
from knode.runtime.tracer.files.procfs import Proc
from knode.runtime.tracer.filesystem import pinned
from knode.runtime.tracer.filesystem.nodes import Nameless, Node
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.threads import PodThread

_MESSAGE = struct.Struct('7Q')
"""struct msghdr: the name, the vectors and the control data, each with its length; then the flags."""
_CONTROL = struct.Struct('Qiii4x')
"""struct cmsghdr with one descriptor."""
_OF_PROCESS = re.compile(rb'/proc/(?:\d+/task/)?(\d+)/([^/]+)')
_INSPECTED = frozenset((b'environ', b'fdinfo', b'mem', b'numa_maps', b'pagemap', b'smaps', b'smaps_rollup'))
"""The files of a process that the kernel opens only for one that may trace it. Source: ptrace(2)."""
_numbers = itertools.count()


def call(name: str, *arguments: int) -> Steps:
    """Let the thread make a call, and return its result."""
    result = yield InjectedCall(name, *arguments)
    if result < 0:
        raise failure(-result)
    return result


def hand_over(t: PodThread, held: Held, flags: int = 0) -> Steps:
    """Give a thread an open file of the tracer, under its lowest free descriptor. Of `flags`, O_CLOEXEC counts."""
    name = b'\0kubeling-%d-%d-%d' % (os.getpid(), next(_numbers), host.wall_ns())
    address = struct.pack('H', socket.AF_UNIX) + name
    receiver = yield from call('socket', socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC)
    try:
        yield from call('bind', receiver, t.put(address), len(address))
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK) as sender:
            sender.connect(name)
            passing.send_with_fds(sender, b'', held.fd)
        control = t.put(bytes(_CONTROL.size))
        message = t.put(_MESSAGE.pack(0, 0, 0, 0, control, _CONTROL.size, 0))
        yield from call('recvmsg', receiver, message, socket.MSG_DONTWAIT | socket.MSG_CMSG_CLOEXEC)
        length, _, _, fd = _CONTROL.unpack(t.read(control, _CONTROL.size))
        if not length:  # the kernel drops a descriptor for which the process has no room
            raise failure(errno.EMFILE)
    except OSError:  # no `finally`, because the steps of a thread that has died must not yield
        yield InjectedCall('close', receiver)
        raise
    result = yield InjectedCall('dup3', fd, receiver, flags & os.O_CLOEXEC)
    yield InjectedCall('close', fd)
    return result


def open_by_tracer(t: PodThread, path: bytes, flags: int, mode: int = 0) -> Steps:
    """Open a path that exists and is pinned. The tracer must not wait, so a FIFO without a reader gives ENXIO."""
    held = Held(os.open(path, flags & ~(os.O_CREAT | os.O_NOFOLLOW) | os.O_NOCTTY | os.O_NONBLOCK, mode))
    if not flags & (os.O_NONBLOCK | os.O_PATH):
        os.set_blocking(held.fd, True)
    return hand_over(t, held, flags)


def open_file(t: PodThread, node: Node, flags: int, mode: int = 0) -> Steps:
    """Open an existing file, by a call of the thread where that is possible."""
    if needs_tracer(t, node, flags):
        return open_by_tracer(t, pinned.found(node), flags, mode)
    return call('openat', AT_FDCWD, t.put(node.host + b'\0'), flags, mode)


def path_of(t: PodThread, fd: int) -> bytes:
    """A short path by which a thread reaches the file of its descriptor."""
    return b'/proc/%d/fd/%d' % (t.tid, fd)


def needs_tracer(t: PodThread, node: Node, flags: int) -> bool:
    """Whether only the tracer can open a file for a thread. Raises OSError if not even the tracer may."""
    container = t.container
    tree = node.tree
    if node.host.startswith(container.pod.descriptors):  # a removed program, or the removed source of a mount
        return True
    if not container.is_confined or node.kind == S_IFLNK:
        return False
    is_writing = bool(flags & os.O_ACCMODE)
    if tree is STREAMS or isinstance(tree, Proc):
        return _is_closed_in_proc(t, node, is_writing=is_writing)
    if isinstance(tree, Nameless):  # it is not known to be the pod's
        return False
    return tree not in container.trees or (is_writing and tree.read_only and node.kind == S_IFIFO)


def _is_closed_in_proc(t: PodThread, node: Node, *, is_writing: bool) -> bool:
    """The same for a file of a process, or for one of its open files that has no name."""
    found = _OF_PROCESS.match(node.host)
    if not found:
        return False
    pid = int(found[1])
    if node.tree is STREAMS:
        return node.kind in {S_IFIFO, S_IFREG} and not t.is_in_domain(pid)
    if not is_writing and (found[2] not in _INSPECTED or t.is_in_domain(pid)):
        return False
    t.check_inspection(pid)
    return True
