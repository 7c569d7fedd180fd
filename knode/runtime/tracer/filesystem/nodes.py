"""The names that a container sees, and the simplest kind of mount: a directory or file of the machine."""

import errno
import os
from stat import S_IFDIR, S_IFLNK, S_IFREG, S_IMODE
from typing import Protocol

from kcore.tracing.system import FILE_TYPE_MASK, failure
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, OwnerNote

Entry = tuple[bytes, int, int]
"""A name in a directory, its type and its inode."""


class Caller(Protocol):
    """The thread for which a path is resolved."""

    tid: int

    @property
    def cwd(self) -> Node | None: ...

    def check_search(self, directory: Node) -> None:
        """Raise OSError unless it may look up names in a directory."""

    def check_protection(self, node: Node) -> None:
        """Raise OSError if it may not use another user's file in a sticky directory. See `protections`."""


class Anchor(Protocol):
    """Ties a lasting node to a file that others can rename or replace. See `anchors`."""

    def update(self, node: Node) -> bool:
        """Correct the node's `host`, and return whether the node still has its name. Raises OSError."""


class Node:
    """A name in the container, and the file of the machine that it stands for."""

    __slots__ = (
        '__weakref__',
        'anchor',
        'answer',
        'children',
        'host',
        'inode',
        'kind',
        'layers',
        'link',
        'name',
        'note',
        'parent',
        'searchable',
        'shared',
        'tree',
    )

    def __init__(self, tree: Tree, parent: Node | None, name: bytes, host: bytes, kind: int) -> None:
        self.tree = tree
        self.parent: Node = parent or self
        self.name = name
        self.host = host
        self.kind = kind
        """The type bits of its mode; 0 if there is no such file."""
        self.children: dict[bytes, Node] | None = None
        """In an overlay all entries, once they have been read. Elsewhere only those that lead to a mount."""
        self.shared = False
        """Whether `host` lies in a lower layer, and so must not change."""
        self.layers: tuple[bytes, ...] = ()
        """The directories of the image that a directory merges, the topmost first."""
        self.anchor: Anchor | None = None
        self.inode = 0
        self.link = b''
        self.answer: tuple[object, object, bytes] | None = None
        """For a shared file: the latest result of stat, after its format and the user who got it."""
        self.note: OwnerNote | None = None
        """Its owner and mode, if they have been read and can change only through this node."""
        self.searchable = False
        """Whether it is known to be a directory that every user may search."""

    @property
    def path(self) -> bytes:
        path = b''
        node = self
        while node.parent is not node:
            path = b'/' + node.name + path
            node = node.parent
        return path or b'/'

    @property
    def is_mount(self) -> bool:
        return self.parent is self or self.parent.tree is not self.tree

    def status(self) -> os.stat_result:
        return os.stat(self.host, follow_symlinks=self.kind != S_IFLNK)

    def read_note(self) -> OwnerNote:
        """Look up its owner and mode, and keep them as `note` where possible. Raises OSError."""
        tree = self.tree
        note = tree.note(self.host, self.status())
        # A file of the writable layer can get further names, which are other nodes.
        if tree.remembers and not tree.shows_machine and (self.shared or self.kind == S_IFDIR):
            self.note = note
        return note

    def attribute(self, name: str) -> bytes:
        """The value of an extended attribute; empty if the file has none. Raises OSError."""
        try:
            return os.getxattr(self.host, name, follow_symlinks=self.kind != S_IFLNK)
        except OSError as e:
            if e.errno not in {errno.ENODATA, errno.ENOTSUP, errno.EACCES}:
                raise
            return b''


def kind_of(entry: os.DirEntry[bytes]) -> int:
    if entry.is_file(follow_symlinks=False):
        return S_IFREG
    if entry.is_symlink():
        return S_IFLNK
    return S_IFDIR if entry.is_dir() else kind_at(entry.path)


def kind_at(host: bytes) -> int:
    try:
        return os.lstat(host).st_mode & FILE_TYPE_MASK
    except FileNotFoundError:
        return 0


class Tree:
    """A mount whose files others may change too, so that nothing about them is remembered."""

    remembers = False
    """Whether the tree has to be told of every new file."""
    shows_machine = False
    """Whether its shared files are the machine's. Unlike an image's, they can change, and be closed to the user."""
    has_data = False
    """Whether pods keep their own files in it, so that each of these should have an owner."""
    has_devices = False
    """Whether a confined container may open every device file in it."""
    is_for_listing = False
    """Whether it is a directory of the machine's device files, which a confined container may only look at."""
    hides_entries = False
    """Whether the machine's directories have entries of which a container must not learn."""

    def __init__(self, *, read_only: bool) -> None:
        self.read_only = read_only

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        """Look up a name that is not among the directory's `children`. Raises OSError."""
        host = directory.host.rstrip(b'/') + b'/' + name
        return Node(self, directory, name, host, kind_at(host))

    def read_link(self, t: Caller, node: Node) -> bytes:
        return node.link or os.readlink(node.host)

    def follow(self, t: Caller, node: Node) -> bytes | Node:
        """Where a link leads."""
        return self.read_link(t, node)

    def content(self, t: Caller, node: Node) -> bytes | None:
        """What a reader gets in place of the file on the machine, if anything."""
        return None

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        found = {entry.name: (entry.name, kind_of(entry), entry.inode()) for entry in os.scandir(directory.host)}
        lasting = (directory.children or {}).items()
        mounts = {name: (name, node.kind, 1) for name, node in lasting if not node.anchor or node.anchor.update(node)}
        return list((found | mounts).values())

    def is_plain(self, directory: Node) -> bool:
        """Whether the kernel lists the directory correctly."""
        return not directory.children

    def note(self, host: bytes, found: os.stat_result) -> OwnerNote:
        """The owner and mode of the file with this path on the machine and this status. Raises OSError."""
        return OwnerNote(UNKNOWN_ID, UNKNOWN_ID, S_IMODE(found.st_mode))

    def set_note(self, host: bytes, found: os.stat_result, note: OwnerNote) -> None:
        """Record the owner and mode of a file. Raises OSError."""

    def drop_name(self, host: bytes, found: os.stat_result, *, is_last: bool) -> None:
        """Forget what is noted for a name that a file has lost. Raises OSError."""

    def check_writable(self, node: Node) -> None:
        if self.read_only:
            raise failure(errno.EROFS)

    def own(self, node: Node, *, content: bool = True) -> bytes:
        """The path at which a file may be changed or created. content: whether its bytes are needed."""
        return node.host

    def added(self, node: Node, found: os.stat_result) -> None:
        """Record that a file has been created at the path that `own` gave."""

    def remove(self, node: Node, path: bytes) -> None:
        """Remove a name. path: one that leads to its `host`."""
        if node.children:
            raise failure(errno.ENOTEMPTY)
        (os.rmdir if node.kind == S_IFDIR else os.unlink)(path)

    def check_move(self, source: Node, target: Node, *, exchange: bool) -> None:
        if source.children or target.children:
            raise failure(errno.EBUSY)

    def moved(self, source: Node, target: Node, *, exchange: bool) -> None:
        """Record a rename."""


class Nameless(Tree):
    """Open files that have no name in the container: pipes, sockets, and files that have been removed."""

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        raise failure(errno.ENOENT)

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        raise failure(errno.ENOENT)

    def is_plain(self, directory: Node) -> bool:
        return False
