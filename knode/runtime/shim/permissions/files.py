"""The calls for files that a checked thread makes itself, after the tracer has judged them."""

import errno
import os
import struct
from stat import S_IFDIR, S_IFREG
from types import GeneratorType

from kcore.tracing.answers import PROCEED, Answer, InjectedCall, Steps
from kcore.tracing.system import AT_FDCWD, AT_SYMLINK_NOFOLLOW
from knode.node.linux import host
from knode.runtime.shim.permissions import ids
from knode.runtime.shim.permissions.procfs import OtherContent
from knode.runtime.shim.permissions.threads import CheckedThread
from knode.runtime.shim.permissions.view import CAPABILITY, inspecting
from knode.runtime.tracer.files import rights
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.sockets import unix
from knode.runtime.tracer.threads import Handler

_HOW = struct.Struct('3Q')
"""struct open_how: the flags, the mode, and the restrictions of the lookup."""
_MFD_CLOEXEC = 1


def open_(t: CheckedThread, handler: Handler) -> Answer:
    """Serve any form of open with the tracing sandbox's handler for it."""
    at = 1 if t.call.startswith('openat') else 0
    try:
        answer = handler(t)
    except OtherContent as other:
        return _open_text(t, at, other.text)
    return _with_own_path(t, at, answer) if isinstance(answer, GeneratorType) else answer


def _with_own_path(t: CheckedThread, at: int, steps: Steps) -> Steps:
    """Make the one step of such a handler, which opens the tracer's path, with the thread's own path."""
    opening = next(steps)
    assert opening
    _, _, flags, mode = opening.arguments
    result = yield from _open_as(t, at, flags, mode)
    try:
        with inspecting():  # the handler looks at the new descriptor
            steps.send(result)
    except StopIteration as end:
        result = end.value
    return result


def _open_as(t: CheckedThread, at: int, flags: int, mode: int) -> Steps:
    if t.call == 'openat2':
        directory, path, address, *_ = t.arguments
        asked = t.read(address, _HOW.size)
        how = _HOW.pack(flags, mode, _HOW.unpack(asked)[2])
        if how != asked:
            return (
                yield from t.call_with(len(how), lambda to: (how, InjectedCall(t.call, directory, path, to, len(how))))
            )
    elif t.call != 'creat':
        t.change(at + 1, flags)
        t.change(at + 2, mode)
    return (yield PROCEED)


def _open_text(t: CheckedThread, at: int, text: bytes) -> Steps:
    """Give the thread a file in memory, which has the path that it asked for as its name."""
    fd = yield InjectedCall('memfd_create', t.arguments[at], _MFD_CLOEXEC)
    if fd >= 0:
        with inspecting():
            ours = os.open(f'/proc/{t.tid}/fd/{fd}', os.O_WRONLY)
        host.write_all(ours, text)
        os.close(ours)
    return fd


def chdir(t: CheckedThread) -> Answer:
    node = t.existing(0) if t.call == 'chdir' else t.view.opened(t, t.integer(0))
    if node.kind == S_IFDIR:
        rights.check(t, node, os.X_OK)
    return PROCEED


def search(t: CheckedThread) -> Answer:
    """Serve a call that needs no right but that to search the directories of its path."""
    at = 1 if t.call == 'readlinkat' else 0
    path = t.text(at)
    if path:
        t.view.find(t, t.directory(at), path, t.call == 'statfs')
    return PROCEED


def execute(t: CheckedThread) -> Answer:
    """Check the right to a program, and take the capabilities that it will lack. The kernel's root would keep them."""
    node = t.existing(0) if t.call == 'execve' else t.existing(1, t.integer(4))
    if node.kind != S_IFREG:
        return PROCEED
    rights.check(t, node, os.X_OK)
    if t.has_kernel_ids or not t.user.permitted:
        return PROCEED
    kept = rights.user_after_exec(t, node).permitted
    return _execute_with(t, kept) if t.user.permitted & ~kept else PROCEED


def _execute_with(t: CheckedThread, capabilities: int) -> Steps:
    yield from ids.limit(t, t.user.effective, capabilities)
    return (yield PROCEED)


def attribute(t: CheckedThread, handler: Handler) -> Answer:
    """Serve a call for one extended attribute. A file's capabilities are real, because the kernel runs the programs."""
    return PROCEED if t.text(1) == CAPABILITY.encode() else handler(t)


def chown_unseen(t: CheckedThread, handler: Handler) -> Answer:
    """Serve a chown of root that is not traced, and so sees itself as the owner of every file.

    If it gives root a file that is root's already, it most likely keeps the owner of an original, as `sed -i` and
    `cp -a` do. Nothing tells who that was, so the owner becomes unknown.
    """
    if t.call == 'fchown':
        node = t.view.opened(t, t.integer(0))
    elif t.call == 'fchownat':
        node = t.existing(1, t.integer(4))
    else:
        node = t.existing(0, AT_SYMLINK_NOFOLLOW if t.call == 'lchown' else 0)
    before = rights.note_of(t, node)
    result = handler(t)
    after = rights.note_of(t, node)
    asked = t.integer(2 if t.call == 'fchownat' else 1)
    if result == 0 and asked == 0 and before.uid <= 0 and after.gid == 0:
        rights.set_note(t, node, after._replace(uid=UNKNOWN_ID, gid=UNKNOWN_ID))
    return result


def _socket_file(t: CheckedThread, *, follow: bool) -> Node | None:
    """The file in the address of a call such as bind; None if that is no path of a Unix socket."""
    name = unix.read_name(t, t.arguments[1], t.integer(2))
    return t.view.find(t, AT_FDCWD, name, follow) if name[:1].strip(b'\0') else None


def bind(t: CheckedThread) -> Answer:
    node = _socket_file(t, follow=False)
    if node is None or node.kind:
        return PROCEED
    rights.check_entry(t, node)
    return _bind_file(t, node)


def _bind_file(t: CheckedThread, node: Node) -> Steps:
    result = yield PROCEED
    if result == 0:
        found = os.lstat(node.host)
        rights.created(t, node, found.st_mode & 0o777, found)
    return result


def connect(t: CheckedThread) -> Answer:
    node = _socket_file(t, follow=True)
    if node is None:
        return PROCEED
    if not node.kind:
        return -errno.ENOENT
    rights.check(t, node, os.W_OK)
    return PROCEED
