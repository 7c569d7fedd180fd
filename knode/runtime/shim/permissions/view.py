"""Finds the files of a thread through its links in /proc, so that the kernel's own mounts, roots and overlays count.

Nothing is remembered between two calls, because processes that are not traced change the same files.
Source: proc_pid_root(5), statx(2).
"""

import contextlib
import ctypes
import errno
import os
import struct
from collections.abc import Callable, Iterator
from stat import S_IFDIR, S_IFIFO, S_IFLNK, S_IFREG

from kcore.tracing.syscalls import SYSCALL_NUMBERS
from kcore.tracing.system import AT_FDCWD, AT_SYMLINK_NOFOLLOW, FILE_TYPE_MASK, failure, syscall
from knode.node.linux import kernel
from knode.runtime.shim.namespaced import SYS_PTRACE
from knode.runtime.tracer.filesystem import layers
from knode.runtime.tracer.filesystem.nodes import Caller, Node, Tree
from knode.runtime.tracer.filesystem.streams import STREAMS
from knode.runtime.tracer.filesystem.view import View
from knode.runtime.tracer.held import Held

CAPABILITY = 'security.capability'
_STATX = SYSCALL_NUMBERS['statx']
_TYPE_MODE_INODE_AND_MOUNT = 0x1103
_FIELDS = struct.Struct('=28xH2xQ104xQ')
"""stx_mode, stx_ino and stx_mnt_id in struct statx."""
_SEARCHABLE = 0o011
_found = ctypes.create_string_buffer(256)

TreeOf = Callable[[int, bytes], Tree]
"""Gives the tree of a mount, by the mount's id and the path of a file in it."""


class LeftToKernel(Exception):
    """A path leads where only the kernel knows the thread's rights. The call then goes on unchecked."""


@contextlib.contextmanager
def inspecting() -> Iterator[None]:
    """Use CAP_SYS_PTRACE. No path of a container may be resolved with it, because /proc leads to the shim's files."""
    kernel.set_effective({SYS_PTRACE: True})
    try:
        yield
    finally:
        kernel.set_effective({SYS_PTRACE: False})


def identify(host: bytes, flags: int = 0) -> tuple[int, int, int]:
    """The mode, the inode and the mount's id of a file; zeros if it is missing. Raises OSError."""
    if not syscall(_STATX, AT_FDCWD, host, flags, _TYPE_MODE_INODE_AND_MOUNT, _found):
        return _FIELDS.unpack_from(_found)
    if ctypes.get_errno() != errno.ENOENT:
        raise failure(ctypes.get_errno())
    return 0, 0, 0


def real_path(host: bytes) -> bytes:
    """The path of a file in its container. Raises OSError."""
    opened = Held(os.open(host, os.O_PATH))
    return os.readlink(opened.link).removesuffix(b' (deleted)')


class _OpenName(bytes):
    """What /proc calls an open file, together with the mount that has its note."""

    tree: Tree


class _File(Node):
    """A file as the kernel has it now."""

    __slots__ = ()

    def describe(self, mode: int, inode: int) -> None:
        self.kind = mode & FILE_TYPE_MASK
        self.inode = inode
        # Reading the note of each directory would double the cost of a path. It can only take the owner's bits away.
        self.searchable = mode & _SEARCHABLE == _SEARCHABLE

    def attribute(self, name: str) -> bytes:
        return super().attribute(CAPABILITY if name == layers.CAPABILITY else name)

    @property
    def path(self) -> bytes:
        return os.path.join(self.parent.path, self.name)


class _Reached(_File):
    """A file at which a lookup begins: a root, a working directory, or that of a descriptor."""

    __slots__ = ('held', 'view')

    def __init__(self, view: KernelView, tree: Tree, host: bytes, held: Held | None) -> None:
        super().__init__(tree, None, b'', host, 0)
        self.view = view
        self.held = held
        """The descriptor through which `host` leads, if it needs one."""

    @property
    def parent(self) -> Node:
        return self.view.reach(self.host + b'/..', self.held) if self.kind == S_IFDIR else self

    @parent.setter
    def parent(self, _: Node) -> None:
        """Keep none, because the kernel is asked for it."""

    @property
    def path(self) -> bytes:
        return real_path(self.host)


def look_up(tree_of: TreeOf, directory: Node, name: bytes) -> Node:
    """An entry of a directory, which may be missing or another mount. Raises OSError."""
    host = directory.host + b'/' + name
    mode, inode, mount = identify(host, AT_SYMLINK_NOFOLLOW)
    has_own_mount = mode and mode & FILE_TYPE_MASK != S_IFLNK
    node = _File(tree_of(mount, host) if has_own_mount else directory.tree, directory, name, host, 0)
    node.describe(mode, inode)
    return node


class KernelView(View):
    """The files that one thread sees. All methods raise OSError."""

    def __init__(self, tid: int, tree_of: TreeOf) -> None:
        super().__init__(Node(STREAMS, None, b'', b'/proc/%d/root' % tid, S_IFDIR))
        self._tree_of = tree_of

    def current_root(self) -> Node:
        return self._behind(self.root.host)

    def _is_root(self, node: Node) -> bool:
        root = self.current_root()
        return node.tree is root.tree and node.inode == root.inode

    def remember(self, node: Node) -> None:
        """Remember nothing."""

    def behind(self, t: Caller, link: bytes, likely: Node | None = None) -> Node:
        node = self._behind(link)
        if node.kind in {S_IFIFO, S_IFLNK} and self.tree_at(node.name) is not STREAMS:
            # The note of a special file lies in its directory.
            with contextlib.suppress(OSError, LeftToKernel):
                root = self.current_root()
                named = self.walk(t, root, node.name.removeprefix(root.path.rstrip(b'/')), False, checked=False)
                if named.inode == node.inode:
                    return named
        if node.kind == S_IFLNK:  # `link` has to be followed
            node.kind = S_IFREG
        return node

    def _behind(self, link: bytes) -> Node:
        try:
            return self.reach(link, None)
        except PermissionError:  # the thread has CAP_SYS_PTRACE, or is not dumpable
            with inspecting():
                held = Held(os.open(link, os.O_PATH))
            return self.reach(b'/proc/self/fd/%d' % held.fd, held)

    def reach(self, host: bytes, held: Held | None) -> Node:
        """The file that a link of /proc leads to. Only a directory counts as having a name."""
        mode, inode, mount = identify(host)
        if not (mode or inode):
            raise failure(errno.ENOENT)
        tree = self._tree_of(mount, host)
        node = _Reached(self, tree, host, held)
        if mode & FILE_TYPE_MASK != S_IFDIR:
            name = _OpenName(os.readlink(host))
            name.tree = tree
            node.name = name
            node.tree = STREAMS
        node.describe(mode if mode & FILE_TYPE_MASK else mode | S_IFREG, inode)  # an eventfd has no type
        return node

    def tree_at(self, host: bytes) -> Tree:
        assert isinstance(host, _OpenName)
        return host.tree
