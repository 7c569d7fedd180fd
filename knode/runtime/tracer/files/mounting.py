"""Puts a container's file system together: its root, /proc, /sys, /dev and its volumes.

Source: OCI runtime-spec config-linux.md (default file systems and devices).
"""

import contextlib
import errno
import gc
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from stat import S_IFDIR, S_IFLNK, S_ISDIR

from kcore.tracing.system import FILE_TYPE_MASK, failure
from knode.node.linux.dev import DEFAULT_DEVICES, DEV_LINKS
from knode.runtime.tracer.files import rights
from knode.runtime.tracer.files.generated import INTERFACES, Generated
from knode.runtime.tracer.files.procfs import Proc
from knode.runtime.tracer.filesystem.anchors import WAYPOINT, Source
from knode.runtime.tracer.filesystem.machine import MachineOverlay
from knode.runtime.tracer.filesystem.nodes import Node, Tree
from knode.runtime.tracer.filesystem.notes import NotedTree
from knode.runtime.tracer.filesystem.overlay import Overlay
from knode.runtime.tracer.filesystem.terminals import PTS, Pts
from knode.runtime.tracer.filesystem.view import LINKS_MAX, View
from knode.runtime.tracer.filesystem.volumes import Volume
from knode.runtime.tracer.settings import Mount
from knode.runtime.tracer.threads import PodThread

_SHM = '/dev/shm'  # noqa: S108 — a mount path
_PROCESS = re.compile(rb'^/\d+(/task/\d+)?')
"""The start of a path in /proc that describes a process."""


def _real(path: str) -> bytes:
    return os.fsencode(os.path.realpath(path))


def _is_below(path: str, directory: str) -> bool:
    return f'{path}/'.startswith(f'{directory}/')


def _is_of_dev(mount: Mount) -> bool:
    """Whether a mount shows a part of the machine's /dev that was not given to the container."""
    return _is_below(mount.source, '/dev') and not _is_below(mount.source, _SHM) and not mount.is_device


class Mounting:
    """Builds the view of a container for its first thread."""

    def __init__(self, t: PodThread) -> None:
        self._t = t
        self._container = t.container
        self._count = 0
        self._volumes: set[Tree] = set()
        self._hides_machine = t.container.is_confined and t.container.settings.private_node

    def run(self) -> None:
        """Give the container its view. Raises OSError with a text for people."""
        gc.collect()  # the views of ended containers have cycles, and hold their volumes open
        settings = self._container.settings
        if settings.layers:
            root = self._overlay(settings.layers, _real(settings.upper)).root
            ours = list(self._system())
        elif settings.layer_over_machine:
            root = MachineOverlay([b'/'], _real(settings.upper), self._container.notes).root
            ours = [Mount(path, path, read_only=True) for path in ('/dev', '/sys') if os.path.exists(path)]
        else:
            root = self._top(Mount('/', '/', has_data=True), b'/', os.stat('/'))
            ours = [Mount('/dev', '/dev')]
        self._view = self._container.view = self._t.view = View(root)
        self._view.add_mount(root)
        self._attach(Node(Proc(self._container.pod.threads), None, b'', b'/proc', S_IFDIR), b'/proc')
        asked = [mount for given in settings.mounts for mount in self._of_node(given)]
        for mount in (*ours, *sorted(asked, key=lambda mount: os.path.normpath(mount.target).count('/'))):
            try:
                self._mount(mount)
            except OSError as e:
                why = str(e.strerror)
                raise OSError(e.errno, f'mount path "{mount.target}": {why[0].lower()}{why[1:]}') from e
        self._generate(INTERFACES)
        self._container.trees = {mount.tree for mount in self._view.mounts}
        if isinstance(root.tree, Overlay):
            root.tree.writable = [self._directory(os.fsencode(path)).path + b'/' for path in settings.writable]

    def _generate(self, path: bytes) -> None:
        """Cover a directory of the machine if the pod has generated files for it. A volume at that path stays."""
        pod = self._container.pod
        if not any(name.startswith(path + b'/') for name in pod.generated):
            return
        if not any((path + b'/').startswith(os.fsencode(m.target) + b'/') for m in self._container.settings.mounts):
            self._attach(Generated(pod, path, self._new_directory()).root, path)

    def _mount(self, mount: Mount) -> None:
        source = self._source(mount)
        target = os.fsencode(mount.target)
        is_volume = mount.descriptor >= 0 or bool(mount.layers)
        if is_volume:
            self._check_mount_point(target)
        self._attach(source, target)
        if is_volume:
            self._volumes.add(source.tree)
        if mount.no_exec:
            self._view.without_programs.add(source.tree)

    def _check_mount_point(self, path: bytes) -> None:
        """Raise OSError if runc would have to create `path` in a read-only volume. The tracer could do without it."""
        while True:
            try:
                node = self._view.walk(self._t, self._view.root, path, True)
                break
            except FileNotFoundError:  # more than the last name is missing
                path = os.path.dirname(path)
        if not node.kind and node.tree in self._volumes and node.tree.read_only:
            raise failure(errno.EROFS)

    def _new_directory(self) -> bytes:
        self._count += 1
        path = b'%s/%d' % (self._container.directory, self._count)
        os.mkdir(path, 0o755)
        return path

    def _system(self) -> Iterator[Mount]:
        yield from self._dev('/dev', read_only=False)
        yield Mount(os.fsdecode(self._container.pod.directory + b'/shm'), _SHM, no_exec=True)
        if os.path.exists('/sys'):
            yield Mount('/sys', '/sys', read_only=True)

    def _dev(self, target: str, *, read_only: bool) -> Iterator[Mount]:
        """The mounts of a new /dev."""
        dev = os.fsdecode(self._new_directory())
        for name, link in DEV_LINKS.items():
            if name != 'ptmx':
                os.symlink(link, f'{dev}/{name}')
        yield Mount(dev, target, read_only)
        for name in (*DEFAULT_DEVICES, 'pts', 'ptmx'):
            if os.path.exists(f'/dev/{name}'):
                yield Mount(f'/dev/{name}', f'{target}/{name}', read_only=name == 'pts')

    def _of_node(self, mount: Mount) -> Iterable[Mount]:
        """What a container gets for a mount. A private node has the machine's /dev and /sys, but must not pass them on.

        The agent's user can write to files in /sys, such as the `cgroup.kill` of its own programs.
        """
        if not self._hides_machine or mount.layers or mount.is_device:
            return [mount]
        if mount.source == '/dev':
            return self._dev(mount.target, read_only=mount.read_only)
        return [mount._replace(read_only=True) if _is_of_dev(mount) or _is_below(mount.source, '/sys') else mount]

    def _overlay(self, layers: Sequence[str], upper: bytes) -> Overlay:
        return Overlay([_real(layer) for layer in layers], upper, self._container.notes)

    def _source(self, mount: Mount) -> Node:
        if mount.layers:
            return self._image_volume(mount)
        host = _real(mount.source)
        if host == PTS and self._container.is_confined:
            return Node(Pts(self._container.terminals), None, b'', host, S_IFDIR)
        if self._hides_machine and _is_below(mount.source, '/proc') and not self._container.settings.host_pids:
            return self._in_own_proc(os.fsencode(mount.source).removeprefix(b'/proc'))
        if mount.descriptor < 0:
            return self._top(mount, host, os.stat(host))
        fd = os.open(f'/proc/{self._t.tid}/fd/{mount.descriptor}', os.O_PATH)
        node = self._top(mount, host, os.fstat(fd))
        node.anchor = Source(fd, self._view.source_moved)
        node.anchor.update(node)
        return node

    def _in_own_proc(self, path: bytes) -> Node:
        """A new mount of a part of the container's /proc. Its process 1 stands for any process that the path names."""
        top = Node(Proc(self._container.pod.threads), None, b'', b'/proc', S_IFDIR)
        node = self._view.walk(self._t, top, _PROCESS.sub(b'/1', path), False)
        if node.tree is not top.tree or node.kind in {0, S_IFLNK}:
            raise failure(errno.ENOENT)
        return node

    def _top(self, mount: Mount, host: bytes, found: os.stat_result) -> Node:
        """The node of a mount's source, in the kind of tree that knows the owners of its files."""
        tree: Tree
        if host == b'/proc':
            tree = Proc(self._container.pod.threads, whole=True)
        elif mount.notes:
            self._container.notes.load(os.path.dirname(mount.source))
            tree = NotedTree(self._container.notes, read_only=mount.read_only)
        else:
            tree = Volume(mount, self._container.pod.volume_notes, found)
            tree.is_for_listing = self._hides_machine and _is_of_dev(mount)
            if tree.is_for_listing and S_ISDIR(found.st_mode) and found.st_dev != os.stat('/dev').st_dev:
                raise OSError(errno.EPERM, "the machine's file systems in /dev are only for privileged containers")
        return Node(tree, None, b'', host, found.st_mode & FILE_TYPE_MASK)

    def _image_volume(self, mount: Mount) -> Node:
        overlay = self._overlay(mount.layers, self._new_directory())
        overlay.read_only = True
        try:
            node = View(overlay.root).walk(self._t, overlay.root, os.fsencode(mount.source), True)
            node.status()
        except OSError as e:
            raise OSError(e.errno, f'subPath "{mount.source[1:]}" of an image: {str(e.strerror).lower()}') from e
        if node.kind != S_IFDIR:
            return Node(NotedTree(self._container.notes, read_only=True), None, b'', node.host, node.kind)
        overlay.own(node)
        return node

    def _attach(self, mount: Node, target: bytes) -> None:
        covered = self._place(target)
        if covered is self._view.root:
            raise OSError(errno.EINVAL, 'it is the root of the container')
        if covered.kind and (covered.kind == S_IFDIR) != (mount.kind == S_IFDIR):
            raise OSError(errno.ENOTDIR, 'not a directory: a file and a directory cannot cover each other')
        if not covered.kind and covered.tree in self._volumes and not covered.tree.read_only:
            self._make_mount_point(covered, mount.kind)
        mount.parent = covered.parent
        mount.name = covered.name
        _pin(mount)
        self._view.add_mount(mount)

    def _make_mount_point(self, node: Node, kind: int) -> None:
        """Create an empty directory or file in a volume, as runc does. The other users of the volume see it."""
        # Another pod may be quicker. And a hostPath may be closed to the agent's user, but would not be to runc.
        with contextlib.suppress(FileExistsError, PermissionError):
            if kind == S_IFDIR:
                os.mkdir(node.host, 0o755)
            else:
                os.close(os.open(node.host, os.O_CREAT | os.O_EXCL, 0o644))
            rights.created(self._t, node, 0o755 if kind == S_IFDIR else 0o644)

    def _place(self, path: bytes) -> Node:
        """Resolve a path, and make up the directories that are missing on the way."""
        for _ in range(LINKS_MAX):
            above, name = os.path.split(path.rstrip(b'/'))
            if not name:
                return self._view.root
            directory = self._directory(above)
            node = self._view.walk(self._t, directory, name, False)
            link = node.tree.read_link(self._t, node) if node.kind == S_IFLNK else b''
            if not link:
                return node
            path = os.path.join(directory.path, link)
        raise failure(errno.ELOOP)

    def _directory(self, path: bytes) -> Node:
        try:
            node = self._view.walk(self._t, self._view.root, path, True)
        except FileNotFoundError:
            node = self._place(path)
        if node.kind:
            return node
        node.kind = S_IFDIR
        if node.tree is not self._view.root.tree and not node.tree.read_only:
            os.mkdir(node.host, 0o755)
            rights.created(self._t, node, 0o755)
            return node
        node.host = self._new_directory()
        self._view.add_made_up(node)
        if node.tree.remembers:
            node.shared = True
            node.layers = (node.host,)
        _pin(node)
        return node


def _pin(node: Node) -> None:
    """Make a node and the directories above it the lasting entries for their names."""
    while node.parent is not node:
        above = node.parent
        if isinstance(above.tree, Overlay):
            above.tree.pin(node)
            return
        is_lasting = above.is_mount or (above.parent.children or {}).get(above.name) is above
        if not is_lasting:
            above.anchor = WAYPOINT
        above.children = (above.children or {}) | {node.name: node}
        node = above
