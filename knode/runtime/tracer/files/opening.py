"""The calls that the thread has to make itself, with the path of the machine: open, chdir, and a few more."""

import errno
import mmap
import os
import struct
from stat import S_IFDIR, S_IFIFO, S_IFLNK, S_IFREG

from kcore.tracing.answers import PROCEED, RESTART_CALL, Answer, InjectedCall, Steps, WithPath
from kcore.tracing.system import AT_FDCWD, O_PATH, failure
from knode.node.linux import host
from knode.runtime.tracer.files import devices, handing, readers, rights
from knode.runtime.tracer.filesystem import pinned, restricted
from knode.runtime.tracer.filesystem.layers import disk_mode
from knode.runtime.tracer.filesystem.nodes import Nameless, Node
from knode.runtime.tracer.filesystem.overlay import Overlay
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.threads import PodThread
from knode.runtime.tracer.user import CAP_SYS_CHROOT

_O_NOATIME = 0o1000000
_O_TMPFILE = 0o20000000
_NEW = os.O_CREAT | os.O_EXCL
_CHANGING = os.O_ACCMODE | os.O_CREAT | os.O_TRUNC
_RIGHTS = (os.R_OK, os.W_OK, os.R_OK | os.W_OK, os.R_OK | os.W_OK)
"""The rights that each value of O_ACCMODE needs."""
_ALL_FLAGS = 0o37777703
"""The flags of open(2), which are the kernel's VALID_OPEN_FLAGS."""
_PATH_FLAGS = O_PATH | os.O_NOFOLLOW | os.O_DIRECTORY | os.O_CLOEXEC
"""The flags that count together with O_PATH."""
_HOW = struct.Struct('3Q')
"""struct open_how: the flags, the mode, and the restrictions of the lookup."""
_IN_DONT_FOLLOW = 0x2000000
_MFD_CLOEXEC = 1
_MADE_UP = b'proc'
"""The name of the files in memory that the tracer fills."""


def open_(t: PodThread) -> Answer:
    _, flags, mode, _, _, _ = t.arguments
    return _open(t, 0, flags, mode)


def openat(t: PodThread) -> Answer:
    _, _, flags, mode, _, _ = t.arguments
    return _open(t, 1, flags, mode)


def creat(t: PodThread) -> Answer:
    return _open(t, 0, os.O_CREAT | os.O_WRONLY | os.O_TRUNC, t.arguments[1])


def openat2(t: PodThread) -> Answer:
    """Unlike the older calls, this one refuses flags that are unknown or have no effect. Source: openat2(2)."""
    flags, mode, resolve = _read_how(t)
    allowed_flags = _PATH_FLAGS if flags & O_PATH else _ALL_FLAGS
    allowed_mode = 0o7777 if flags & (os.O_CREAT | _O_TMPFILE) else 0
    if flags & ~allowed_flags or mode & ~allowed_mode or resolve & ~restricted.ALL:
        return -errno.EINVAL
    if resolve & restricted.SCOPED == restricted.SCOPED:
        return -errno.EINVAL
    if resolve & restricted.RESOLVE_CACHED and flags & (os.O_CREAT | os.O_TRUNC | _O_TMPFILE):
        return -errno.EAGAIN
    return _open(t, 1, flags, mode, resolve)


def _read_how(t: PodThread) -> tuple[int, ...]:
    """Read struct open_how. A newer program may pass a longer one, if the further fields are 0."""
    _, _, address, size, _, _ = t.arguments
    if 0 <= size < _HOW.size:
        raise failure(errno.EINVAL)
    if not 0 <= size <= mmap.PAGESIZE:
        raise failure(errno.E2BIG)
    how = t.read(address, size)
    if any(how[_HOW.size :]):
        raise failure(errno.E2BIG)
    return _HOW.unpack_from(how)


def _open(t: PodThread, at: int, flags: int, mode: int, resolve: int = 0) -> Answer:
    view = restricted.RestrictedView(t.view, resolve) if resolve else t.view
    if flags & O_PATH:  # the kernel then ignores the flags that would change the file
        flags &= _PATH_FLAGS
    path = t.text(at)
    if flags & os.O_CREAT and path.endswith(b'/') and os.path.basename(path.rstrip(b'/')) not in {b'', b'.', b'..'}:
        view.find(t, t.directory(at), path.rstrip(b'/'), False)  # an error on the way there comes first
        return -errno.EISDIR
    node = view.find(t, t.directory(at), path, not (flags & os.O_NOFOLLOW or flags & _NEW == _NEW))
    if flags & os.O_NOFOLLOW and node.anchor and node.kind != S_IFDIR:
        flags &= ~os.O_NOFOLLOW  # a removed source is reached by a link of /proc
    if flags & _CHANGING:
        return _open_to_change(t, at, node, flags, mode & 0o7777)
    if not node.kind:
        return -errno.ENOENT
    if node.kind == S_IFDIR:
        t.view.remember(node)
    if not flags & O_PATH:
        rights.check(t, node, os.R_OK)
        if flags & _O_NOATIME and not rights.owns(t, node):
            return -errno.EPERM
        if node.shared:
            t.view.read_in_image[node] = node.host
            t.last_opened = node
        elif node in t.view.read_in_image:  # a call such as chmod has copied it, and its locks are still the original's
            readers.follow_copy(t, node)
        elif (content := node.tree.content(t, node)) is not None:
            return _open_text(t, content, flags)
    if node.kind == S_IFIFO:  # one of the image is copied even for reading, or it would connect all pods of that image
        node.tree.own(node)
    return _proceed(t, at, node, flags)


def _proceed(t: PodThread, at: int, node: Node, flags: int, mode: int = 0) -> Answer:
    """Let the kernel open a file of the machine, by the thread's own call if that is possible."""
    if node.kind in devices.KINDS and t.container.is_confined and not flags & O_PATH and not devices.is_allowed(node):
        return devices.open_terminal(t, node, flags)
    # The restrictions of openat2 do not fit the machine's path, and the machine may lack the call.
    if t.call == 'openat2' or handing.needs_tracer(t, node, flags):
        return handing.open_file(t, node, flags, mode)
    if flags != t.arguments[at + 1] and t.call != 'creat':
        t.change(at + 1, flags)
    return WithPath(at, node.host)


def _open_to_change(t: PodThread, at: int, node: Node, flags: int, mode: int) -> Answer:
    if not node.kind:
        return _create(t, at, node, flags, mode) if flags & os.O_CREAT else -errno.ENOENT
    if flags & _NEW == _NEW:
        return -errno.EEXIST
    if flags & os.O_DIRECTORY and node.kind != S_IFDIR:
        return -errno.ENOTDIR
    if flags & _O_TMPFILE:
        return _open_unnamed(t, node, flags, mode)
    if node.kind in {S_IFDIR, S_IFLNK}:
        return -errno.EISDIR if node.kind == S_IFDIR else -errno.ELOOP
    if flags & os.O_CREAT:
        t.check_protection(node)
    wanted = _RIGHTS[flags & os.O_ACCMODE] | (os.W_OK if flags & os.O_TRUNC else 0)
    if flags & os.O_TRUNC and node.kind == S_IFREG:  # only then does EROFS come before EACCES
        node.tree.check_writable(node)
    if flags & _O_NOATIME and not rights.owns(t, node):
        rights.check(t, node, wanted)  # its errors come first
        return -errno.EPERM
    rights.prepare_change(t, node, wanted, content=not flags & os.O_TRUNC)
    readers.follow_copy(t, node)
    if flags & os.O_CREAT and node.tree.remembers:
        return _open_created(t, node, flags)
    return _proceed(t, at, node, flags, mode)


def _create(t: PodThread, at: int, node: Node, flags: int, mode: int) -> Answer:
    """Open a missing file. The tracer creates it first if it has to note its name, its owner or its mode."""
    if flags & os.O_DIRECTORY:
        return -errno.EINVAL
    rights.check_entry(t, node)
    mode = rights.new_mode(t, node.parent, mode)
    if not (node.tree.remembers or t.container.owners) and disk_mode(mode) == mode:
        return _proceed(t, at, node, flags, mode)
    try:
        fd = os.open(pinned.entry(node), _NEW, disk_mode(mode))
    except FileExistsError:
        if flags & os.O_EXCL:
            raise
    else:
        found = os.fstat(fd)
        os.close(fd)
        rights.created(t, node, mode, found)
        flags &= ~os.O_TRUNC  # ext4 writes a file out when it is closed after a truncation
        if flags & os.O_EXCL:
            return _proceed(t, at, node, flags & ~_NEW)
    return _open_created(t, node, flags)


def _open_created(t: PodThread, node: Node, flags: int) -> Steps:
    """Open a file without letting the kernel create it, since another thread may remove it meanwhile."""
    path = node.host
    try:
        return (yield from handing.open_file(t, node, flags & ~_NEW))
    except FileNotFoundError:
        is_gone = not node.kind or node.host != path or not node.tree.remembers
        return RESTART_CALL if is_gone else -errno.ENOENT


def _open_unnamed(t: PodThread, directory: Node, flags: int, mode: int) -> Steps:
    directory.tree.check_writable(directory)
    rights.check(t, directory, os.W_OK | os.X_OK)
    mode = rights.new_mode(t, directory, mode)
    directory.tree.own(directory)
    fd = yield from handing.open_file(t, directory, flags, disk_mode(mode))
    link = handing.path_of(t, fd)
    rights.note_new(t, directory, link, os.stat(link), mode)
    return fd


def _open_text(t: PodThread, content: bytes, flags: int) -> Steps:
    """Open a file that the tracer makes up, such as /proc/mounts."""
    closing = _MFD_CLOEXEC if flags & os.O_CLOEXEC else 0
    fd = yield from handing.call('memfd_create', t.put(_MADE_UP + b'\0'), closing)
    made = pinned.hold(handing.path_of(t, fd))
    if os.readlink(made.link).startswith(b'/memfd:' + _MADE_UP):  # another thread can replace the descriptor
        writing = Held(os.open(made.link, os.O_WRONLY))
        host.write_all(writing.fd, content)
    return fd


def chdir(t: PodThread) -> Steps:
    node = t.existing(0) if t.call == 'chdir' else t.view.opened(t, t.integer(0))
    if node.kind != S_IFDIR:
        return -errno.ENOTDIR
    rights.check(t, node, os.X_OK)
    if t.call == 'chdir':
        t.change_text(0, node.host)
    result = yield PROCEED
    if result == 0:
        t.process.cwd = node
    return result


def chroot(t: PodThread) -> Answer:
    """Give the process a view with another root. The kernel sees nothing of it. Source: chroot(2)."""
    node = t.existing(0)
    if node.kind != S_IFDIR:
        return -errno.ENOTDIR
    rights.check(t, node, os.X_OK)
    if not t.user.effective & CAP_SYS_CHROOT:
        return -errno.EPERM
    view = t.view.with_root(node)
    for other in t.container.pod.threads.values():
        if other.process is t.process:
            other.view = view
    return 0


def getcwd(t: PodThread) -> Answer:
    node = t.view.opened(t, AT_FDCWD)
    if isinstance(node.tree, Nameless):
        return -errno.ENOENT
    path = t.view.path_of(node, outside=b'(unreachable)') + b'\0'
    if 0 <= t.arguments[1] < len(path):
        return -errno.ERANGE
    t.write(t.arguments[0], path)
    return len(path)


def truncate(t: PodThread) -> Answer:
    node = t.existing(0)
    if node.kind == S_IFREG:
        rights.prepare_change(t, node, os.W_OK, content=bool(t.arguments[1]))
        readers.follow_copy(t, node)
    return WithPath(0, node.host)


def inotify_add_watch(t: PodThread) -> Answer:
    """Watch the copy in the writable layer, because changes happen there."""
    node = t.view.find(t, AT_FDCWD, t.text(1), not t.arguments[2] & _IN_DONT_FOLLOW)
    if not node.kind:
        return -errno.ENOENT
    rights.check(t, node, os.R_OK)
    if isinstance(node.tree, Overlay):
        node.tree.prepare_watch(node)
    return _watch_removed(t, node) if node.host.startswith(t.container.pod.descriptors) else WithPath(1, node.host)


def _watch_removed(t: PodThread, node: Node) -> Steps:
    """Watch the removed source of a mount, to which only a descriptor leads."""
    fd = yield from handing.open_file(t, node, O_PATH | os.O_CLOEXEC)
    t.change_text(1, handing.path_of(t, fd))
    t.change(2, t.arguments[2] & ~_IN_DONT_FOLLOW)
    result = yield PROCEED
    yield InjectedCall('close', fd)
    return result


def umask(t: PodThread) -> Answer:
    """Note the mask, because the tracer creates files for the thread."""
    t.process.umask = t.arguments[0] & 0o777
    return PROCEED
