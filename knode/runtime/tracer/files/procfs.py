"""A container's /proc: the machine's, with only the container's processes, and with its paths, mounts and ids.

Source: proc(5).
"""

from __future__ import annotations

import errno
import os
import re
from collections.abc import Callable, Iterator
from stat import S_IFDIR, S_IFLNK

from kcore.tracing.system import failure
from knode.node.linux import host
from knode.runtime.tracer.filesystem import overlay
from knode.runtime.tracer.filesystem.nodes import Caller, Entry, Nameless, Node, Tree
from knode.runtime.tracer.threads import PodThread

_OF_PROCESS = re.compile(rb'/proc/(?:\d+/task/)?(\d+)/(.+)')
_MAPPED_PATH = re.compile(rb'(?<= )/.*')
_SPECIAL = re.compile(rb'[ \t\n\\]')


class Proc(Tree):
    """A mount of /proc. If it is `whole` it shows all processes, as a volume of the machine's /proc does."""

    def __init__(self, threads: dict[int, PodThread], *, whole: bool = False) -> None:
        super().__init__(read_only=True)
        self._threads = threads
        self._whole = whole

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        t = self._threads[t.tid]
        if directory.host != b'/proc':
            return super().child(t, directory, name)
        node = Node(self, directory, name, b'/proc/' + name, S_IFLNK)
        if name == b'self':
            node.link = b'%d' % t.process.pid
        elif name == b'thread-self':
            node.link = b'%d/task/%d' % (t.process.pid, t.tid)
        elif self._whole or not name.isdigit():
            return super().child(t, directory, name)
        elif name == b'1':
            node.host = b'/proc/%d' % t.container.first
            node.kind = S_IFDIR
        else:
            node.kind = S_IFDIR if t.container.sees(int(name)) else 0
        return node

    def is_plain(self, directory: Node) -> bool:
        return self._whole or directory.host != b'/proc'

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        t = self._threads[t.tid]
        general = [entry for entry in super().entries(t, directory) if not entry[0].isdigit()]
        return general + [(b'%d' % pid, S_IFDIR, pid) for pid in t.container.processes()]

    def check_writable(self, node: Node) -> None:
        if not _OF_PROCESS.match(node.host):
            raise failure(errno.EROFS)

    def follow(self, t: Caller, node: Node) -> bytes | Node:
        t = self._threads[t.tid]
        owner, name = _owner(t, node)
        if not name:
            return node.link or os.readlink(node.host)
        if owner and name == b'root':
            return owner.view.root
        if owner and name == b'exe':
            program = owner.process.program
            if not program:
                raise failure(errno.ENOENT)
            return owner.view.behind(owner, program.held.link) if program.held else program.node
        owner = owner or t
        return owner.view.behind(owner, node.host, owner.process.cwd if name == b'cwd' else None)

    def read_link(self, t: Caller, node: Node) -> bytes:
        t = self._threads[t.tid]
        target = self.follow(t, node)
        if not isinstance(target, Node):
            return target
        return t.view.shown(target.name) if isinstance(target.tree, Nameless) else target.path

    def content(self, t: Caller, node: Node) -> bytes | None:
        t = self._threads[t.tid]
        if node.host == b'/proc/sys/kernel/hostname' and t.container.hostname:
            return t.container.hostname + b'\n'
        owner, name = _owner(t, node)
        if owner and name in _TEXTS:
            return _TEXTS[name](owner)
        path = b'/proc/' + name if owner and name.startswith(b'net/') else node.host  # /proc/net is a link to there
        generate = t.container.pod.generated.get(path)
        return generate(t) if generate else None


def _owner(t: PodThread, node: Node) -> tuple[PodThread | None, bytes]:
    """The traced thread that a file describes, and the file's path in the directory of that thread."""
    found = _OF_PROCESS.match(node.host)
    return (t.container.pod.threads.get(int(found[1])), found[2]) if found else (None, b'')


def _status(t: PodThread) -> bytes:
    user = t.user
    ours = {
        b'Uid': b'%d\t%d\t%d\t%d' % (*user.ids.uids, user.uid),
        b'Gid': b'%d\t%d\t%d\t%d' % (*user.ids.gids, user.gid),
        b'Groups': b''.join(b'%d ' % group for group in user.groups),
        b'TracerPid': b'0',
        b'NoNewPrivs': b'%d' % user.no_new_privileges,
        b'CapInh': b'%016x' % user.inheritable,
        b'CapPrm': b'%016x' % user.permitted,
        b'CapEff': b'%016x' % user.effective,
        b'CapBnd': b'%016x' % user.bounding,
        b'CapAmb': b'%016x' % user.ambient,
    }
    lines = (line.partition(b':\t') for line in host.read_file(f'/proc/{t.tid}/status').splitlines())
    return b''.join(name + colon + ours.get(name, value) + b'\n' for name, colon, value in lines)


def _maps(t: PodThread) -> bytes:
    return _MAPPED_PATH.sub(lambda path: t.view.shown(path[0]), host.read_file(f'/proc/{t.tid}/maps'))


def _mount_rows(t: PodThread) -> Iterator[tuple[bytes, ...]]:
    """For each mount: its device, root, path, options, type, source, and the options of its file system."""
    machine = [line.split(b' ') for line in host.read_file('/proc/self/mountinfo').splitlines()]
    machine.sort(key=lambda row: len(row[4]))
    for mount in t.view.mounts:
        path = _SPECIAL.sub(lambda found: b'\\%03o' % found[0][0], mount.path)
        options = b'ro,relatime' if mount.tree.read_only and not isinstance(mount.tree, Proc) else b'rw,relatime'
        above = (row for row in reversed(machine) if (mount.host + b'/').startswith(row[4].rstrip(b'/') + b'/'))
        holder = next(above, machine[0])
        system = (b'overlay', b'overlay', b'rw') if mount.layers else holder[-3:]
        device = b'0:%d' % os.minor(overlay.DEVICE) if mount.layers else holder[2]
        yield device, b'/', path, options, *system
        for row in machine:
            if mount.host == path and row[4].startswith(path.rstrip(b'/') + b'/') and row is not holder:
                yield *row[2:5], options, *row[-3:]


def _mountinfo(t: PodThread) -> bytes:
    lines = (b'%s %s %s %s - %s %s %s\n' % row for row in _mount_rows(t))
    return b''.join(b'%d %d %s' % (at + 2, 2 if at else 1, line) for at, line in enumerate(lines))


def _mounts(t: PodThread) -> bytes:
    rows = _mount_rows(t)
    return b''.join(b'%s %s %s %s 0 0\n' % (source, path, kind, how) for _, _, path, how, kind, source, _ in rows)


_TEXTS: dict[bytes, Callable[[PodThread], bytes]] = {
    b'status': _status,
    b'maps': _maps,
    b'mountinfo': _mountinfo,
    b'mounts': _mounts,
}
