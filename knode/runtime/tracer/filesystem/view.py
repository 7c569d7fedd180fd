"""A container's file system: finds the file of the machine for a path, and the path for an open file.

Source: path_resolution(7).
"""

import copy
import errno
import os
from stat import S_IFDIR, S_IFLNK, S_IFREG

from kcore.tracing.system import AT_FDCWD, FILE_TYPE_MASK, failure
from knode.runtime.tracer.filesystem.anchors import WAYPOINT, Source
from knode.runtime.tracer.filesystem.nodes import Caller, Nameless, Node, Tree
from knode.runtime.tracer.filesystem.overlay import Overlay
from knode.runtime.tracer.filesystem.streams import STREAMS

LINKS_MAX = 40
_SLASH = ord('/')
_RECENT_MAX = 4096
_UNCHANGEABLE = Nameless(read_only=True)


class View:
    """The tree of mounts that one container sees."""

    def __init__(self, root: Node) -> None:
        self.root = root
        """Where absolute paths begin. After a chroot it is not the container's root."""
        self.mounts: list[Node] = []
        self.overlays: list[Overlay] = []
        self.without_programs: set[Tree] = set()
        """The mounts that have the option noexec."""
        self.read_in_image: dict[Node, bytes] = {}
        """The files that were opened for reading while they lay in the image, with the paths that they had there."""
        self._made_up: list[Node] = []
        self._sources: dict[bytes, Node] = {}
        """The mount for each directory of the machine that is one's source or layer."""
        self._recent: dict[bytes, Node] = {}

    def with_root(self, directory: Node) -> View:
        """The view after a chroot. It shares all but the root with this one. Raises OSError."""
        view = copy.copy(self)
        view.root = directory
        if not (directory.tree.remembers or directory.is_mount):  # others can rename it, and the root stays with it
            view.root = copy.copy(directory)
            view.root.anchor = Source(os.open(directory.host, os.O_PATH), self.source_moved)
        return view

    def current_root(self) -> Node:
        """The root, with the path that it has on the machine now."""
        if self.root.anchor:
            self.root.anchor.update(self.root)
        return self.root

    def _is_root(self, node: Node) -> bool:
        return node.tree is self.root.tree and node.host == self.current_root().host

    def path_of(self, node: Node, *, outside: bytes = b'') -> bytes:
        """The absolute path of a file. outside: what precedes the path if the file is not below the root."""
        path = b''
        while not self._is_root(node):
            if node.parent is node:
                return outside + (path or b'/')
            path = b'/' + node.name + path
            node = node.parent
        return path or b'/'

    def add_mount(self, mount: Node) -> None:
        self.mounts.append(mount)
        if isinstance(mount.tree, Overlay):
            self.overlays.append(mount.tree)
        self._index(mount)

    def add_made_up(self, directory: Node) -> None:
        """Add a directory on the way to a mount, whose `host` is an empty directory of the tracer."""
        self._made_up.append(directory)
        self._index(directory)

    def _index(self, mount: Node) -> None:
        host = mount.anchor.path if isinstance(mount.anchor, Source) else mount.host
        for source in (path.rstrip(b'/') for path in (host, *mount.layers)):
            other = self._sources.get(source)
            if not other or (other.tree.read_only and not mount.tree.read_only):
                self._sources[source] = mount

    def source_moved(self) -> None:
        """Bring the paths of the mounts up to date, after one's source was renamed or removed."""
        self._sources.clear()
        for node in (*self.mounts, *self._made_up):
            self._index(node)

    def walk(self, t: Caller, node: Node, path: bytes, follow: bool, *, checked: bool = True) -> Node:
        """Resolve a path from a directory. Only its last name may be missing. Raises OSError.

        follow:   whether a link at the end is followed.
        checked:  whether the thread needs the right to search the directories.
        """
        names = path.split(b'/')
        names.reverse()
        links = 0
        while names:
            name = names.pop()
            if node.kind != S_IFDIR:
                raise failure(errno.ENOTDIR if node.kind else errno.ENOENT)
            if not node.searchable and name and checked:
                t.check_search(node)
            found = node.children and node.children.get(name)
            if not found or (found.anchor and not found.anchor.update(found)):
                if not name or name == b'.' or (name == b'..' and self._is_root(node)):
                    continue
                found = _parent(node) if name == b'..' else node.tree.child(t, node, name)
            if found.kind != S_IFLNK or not (follow or names):
                node = found
                continue
            links += 1
            if links > LINKS_MAX:
                raise failure(errno.ELOOP)
            if checked and not any(names):
                t.check_protection(found)
            target = found.link or found.tree.follow(t, found)
            if isinstance(target, Node):
                node = target
            else:
                names += target.split(b'/')[::-1]
                if target.startswith(b'/'):
                    node = self.current_root()
        return node

    def find(self, t: Caller, directory: int, path: bytes, follow: bool) -> Node:
        """Resolve a path as a call with this descriptor of a directory does."""
        if not path:
            raise failure(errno.ENOENT)
        if path[0] == _SLASH:
            return self.walk(t, self.current_root(), path[1:], follow)
        return self.walk(t, self.opened(t, directory), path, follow)

    def opened(self, t: Caller, fd: int) -> Node:
        """The file behind a descriptor of a thread, or its working directory. Raises OSError."""
        if fd == AT_FDCWD:
            known = t.cwd
            if known and known.kind and known.tree.remembers:
                return known
            return self.behind(t, b'/proc/%d/cwd' % t.tid, known)
        try:
            return self.behind(t, b'/proc/%d/fd/%d' % (t.tid, fd))
        except FileNotFoundError:
            raise failure(errno.EBADF) from None

    def remember(self, node: Node) -> None:
        """Note by which name a directory is opened. It has several if its volume is mounted twice."""
        self._recent.pop(node.host, None)
        if len(self._recent) == _RECENT_MAX:
            del self._recent[next(iter(self._recent))]
        self._recent[node.host] = node

    def behind(self, t: Caller, link: bytes, likely: Node | None = None) -> Node:
        """The file that a link of the machine's /proc leads to."""
        host = os.readlink(link)
        node = likely or self._recent.get(host)
        if node and node.kind and _is_at(node, host):
            return node
        node = self._named(t, host, likely)
        if node and node.kind:
            return node
        is_own = self._may_be_own(host) and not any(host in overlay.copied for overlay in self.overlays)
        kind = os.stat(link).st_mode & FILE_TYPE_MASK
        if kind in {0, S_IFLNK}:  # `link` has to be followed
            kind = S_IFREG
        return Node(STREAMS if is_own else _UNCHANGEABLE, None, host, link, kind)

    def _may_be_own(self, host: bytes) -> bool:
        """Whether an open file without a name can be the container's. With O_PATH, a race can open any other."""
        if not host.startswith(b'/') or host.startswith(b'/memfd:'):
            return True
        mount, _ = self._split(host)
        return mount is not None and (mount.tree.remembers or not mount.tree.read_only)

    def _named(self, t: Caller, host: bytes, likely: Node | None) -> Node | None:
        """The node of a path of the machine. If several mounts show it, that of `likely` is preferred."""
        for anchored in self.mounts:
            if anchored.anchor:
                anchored.anchor.update(anchored)
        mount, rest = self._split(host)
        preferred = _mount_of(likely) if likely else None
        if preferred and preferred.anchor and (host + b'/').startswith(preferred.host + b'/'):
            mount = preferred
            rest = host.removeprefix(preferred.host)
        for overlay in self.overlays:
            # A stand-in also sees its volumes at their paths on the machine. Its changes there hide nothing in them.
            is_in_volume = overlay.shows_machine and mount is not None and mount.tree is not overlay
            if host in overlay.copied and not is_in_volume:
                return overlay.copied[host]
        if not mount or not rest:
            return mount
        try:
            return self.walk(t, mount, rest, False, checked=False)
        except FileNotFoundError, NotADirectoryError:
            return None

    def _split(self, host: bytes) -> tuple[Node | None, bytes]:
        """The mount that holds a path of the machine, and the rest of the path."""
        end = len(host)
        while end >= 0 and host[:end] not in self._sources:
            end = host.rfind(b'/', 0, end)
        return (self._sources[host[:end]], host[end:]) if end >= 0 else (None, host)

    def tree_at(self, host: bytes) -> Tree:
        """The mount of an open file, by the path that the machine's /proc gives for it."""
        mount, _ = self._split(host)
        return mount.tree if mount else STREAMS

    def shown(self, host: bytes) -> bytes:
        """A path of the machine as the container would write it, whether or not the file exists."""
        mount, rest = self._split(host)
        return _below(mount.path.rstrip(b'/') + rest, self.root.path) if mount else host


def _below(path: bytes, root: bytes) -> bytes:
    """A path of the container, as a process with this root sees it."""
    is_below = (path + b'/').startswith(root + b'/')
    return (path.removeprefix(root) if is_below else path) or b'/'


def _mount_of(node: Node) -> Node:
    while not node.is_mount:
        node = node.parent
    return node


def _is_at(node: Node, host: bytes) -> bool:
    """Whether a directory that was looked up earlier is the one that has this path on the machine now."""
    if node.tree.remembers:
        return node.host == host or host in node.layers
    mount = _mount_of(node)
    if mount.anchor:
        mount.anchor.update(mount)
    is_in_mount = node is mount or host.startswith(mount.host.rstrip(b'/') + b'/')
    return node.host == host and is_in_mount and os.path.isdir(host)


def _parent(node: Node) -> Node:
    """Where `..` leads. A lookup that began below has not checked the anchors on the way there. Raises OSError."""
    parent = node.parent
    if parent.anchor is WAYPOINT:
        _parent(parent)
    if parent.anchor and not parent.anchor.update(parent):
        raise failure(errno.ENOENT)
    return parent
