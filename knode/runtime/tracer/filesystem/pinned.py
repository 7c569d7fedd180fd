"""Paths for the tracer's own calls that no other pod can redirect.

The tracer has resolved every link in the `host` of a node. But another pod with the same volume can put a new link on
that path, which the kernel would follow on the machine. So the tracer opens the path while links are forbidden, and
makes its call through that descriptor. All functions raise OSError.
Source: openat2(2), RESOLVE_NO_SYMLINKS.
"""

import errno
import os
import struct
from stat import S_IFLNK

from kcore.tracing import system
from kcore.tracing.system import AT_FDCWD, O_PATH, failure
from knode.runtime.tracer.filesystem.nodes import Nameless, Node
from knode.runtime.tracer.filesystem.restricted import RESOLVE_NO_SYMLINKS
from knode.runtime.tracer.held import Held

_FLAGS = O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
_HOW = struct.pack('3Q', _FLAGS, 0, RESOLVE_NO_SYMLINKS)


class _Path(bytes):
    """A path through a descriptor, which stays open as long as the path exists."""

    held: Held


def _through(held: Held, rest: bytes = b'') -> bytes:
    path = _Path(held.link + rest)
    path.held = held
    return path


def hold(host: bytes) -> Held:
    """Open a path with O_PATH. It may lead through links only in /proc, where no pod can make any."""
    if host.startswith(b'/proc/'):
        return Held(os.open(host, os.O_PATH))
    try:
        return Held(system.call('openat2', AT_FDCWD, host, _HOW, len(_HOW)))
    except OSError as e:
        if e.errno not in {errno.ENOSYS, errno.EPERM}:  # before Linux 5.6, or under an old filter of Docker
            raise
    return Held(os.open(host, _FLAGS))


def found(node: Node) -> bytes:
    """The path of an existing file, for a call that follows its last link."""
    held = hold(node.host)
    if isinstance(node.tree, Nameless) and os.readlink(held.link) != node.name:  # the descriptor has been replaced
        raise failure(errno.EBADF)
    return _through(held)


def entry(node: Node) -> bytes:
    """Like `Tree.own`, for a call that creates or removes the name, or does not follow it."""
    host = node.tree.own(node)
    if node.tree.remembers:  # only this tracer changes its names
        return host
    directory, name = os.path.split(host)
    return _through(hold(directory), b'/' + name)


def file(node: Node) -> bytes:
    """Like `Tree.own`, for a call that changes the file. It must follow the last link unless the node is a link."""
    if node.tree.remembers or node.kind == S_IFLNK:
        return entry(node)
    return found(node)
