"""A container's /proc: the machine's, with only the container's processes, and with its paths, mounts and ids.

Source: proc(5).
"""

import errno
import os
import re
from collections.abc import Callable, Iterator
from stat import S_IFDIR, S_IFLNK, S_IMODE

from kcore.tracing.system import failure
from knode.node.linux import host
from knode.runtime.tracer.files import process_status
from knode.runtime.tracer.filesystem import overlay
from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.nodes import Caller, Entry, Nameless, Node, Tree
from knode.runtime.tracer.threads import PodThread

_OF_PROCESS = re.compile(rb'/proc/(?:\d+/task/)?(\d+)/(.+)')
_PID = re.compile(rb'[1-9]\d*')
_LIST_OF_PIDS = re.compile(rb'/proc(/\d+/task)?')
_MAPPED_PATH = re.compile(rb'(?<= )/.*')
_SPECIAL = re.compile(rb'[ \t\n\\]')
_PRIVATE = frozenset((b'auxv', b'environ', b'maps', b'mem', b'smaps', b'smaps_rollup'))
"""The files of a process that are as closed to other users as its links."""
_OF_MOUNTS = frozenset((b'mountinfo', b'mounts'))
_OF_KEYS = frozenset((b'/proc/keys', b'/proc/key-users'))
"""These describe the keyrings of the agent's user."""
_CORRECTED = {b'stat': process_status.stat, b'status': process_status.status}
_OF_PAUSE = {b'cmdline': b'/%s\0' % process_status.PAUSE, b'comm': process_status.PAUSE + b'\n', b'environ': b''}


class Proc(Tree):
    """A mount of /proc. If it is `whole` it shows all processes, as a volume of the machine's /proc does."""

    hides_entries = True

    def __init__(self, threads: dict[int, PodThread], *, whole: bool = False) -> None:
        super().__init__(read_only=True)
        self._threads = threads
        self._whole = whole

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        t = self._threads[t.tid]
        if directory.host == b'/proc' and name in {b'self', b'thread-self'}:
            pid, tid = (real if self._whole else t.container.pids.shown(real) for real in (t.process.pid, t.tid))
            node = Node(self, directory, name, b'/proc/' + name, S_IFLNK)
            node.link = b'%d' % pid if name == b'self' else b'%d/task/%d' % (pid, tid)
            return node
        if not _PID.fullmatch(name) or self.is_plain(directory):
            return super().child(t, directory, name)
        pid = t.container.pids.real(int(name))
        node = super().child(t, directory, b'%d' % pid)
        node.name = b'%d' % t.container.pids.shown(pid)
        if not t.container.sees(pid):
            node.kind = 0
        return node

    def is_plain(self, directory: Node) -> bool:
        return self._whole or not _LIST_OF_PIDS.fullmatch(directory.host)

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        container = self._threads[t.tid].container
        listed = super().entries(t, directory)
        if directory.host == b'/proc':
            pids = container.processes()
            pids |= {child for pid in pids - {container.pod.shim} for child in host.all_children(pid)}  # the zombies
        else:
            pids = {int(name) for name, _, _ in listed}
        general = [entry for entry in listed if not entry[0].isdigit()]
        return general + [(b'%d' % container.pids.shown(pid), S_IFDIR, pid) for pid in pids]

    def note(self, host: bytes, found: os.stat_result) -> OwnerNote:
        """The files of a process belong to its user. That is how ps and start-stop-daemon learn it."""
        pid = host.removeprefix(b'/proc/').partition(b'/')[0]
        if not pid.isdigit():
            return OwnerNote(0, 0, S_IMODE(found.st_mode))
        owner = self._threads.get(int(pid))
        if not owner:
            return super().note(host, found)
        uids, gids = owner.user.ids
        return OwnerNote(uids.effective, gids.effective, S_IMODE(found.st_mode))

    def check_writable(self, node: Node) -> None:
        if not _OF_PROCESS.match(node.host):
            raise failure(errno.EROFS)

    def follow(self, t: Caller, node: Node) -> bytes | Node:
        t = self._threads[t.tid]
        owner, name = _owner(t, node)
        if not name:
            return node.link or os.readlink(node.host)
        if _is_of_pause(t, node):
            raise failure(errno.EACCES)  # its links lead to the files of the shim
        if owner:
            _check_inspection(t, owner)
        if owner and name == b'root':
            return owner.view.current_root()
        if owner and name == b'exe':
            program = owner.process.program
            if not program:
                raise failure(errno.ENOENT)
            return owner.view.behind(owner, program.held.link) if program.held else program.node
        if owner and name != b'cwd':
            t.check_inspection(owner.tid)
        owner = owner or t
        return owner.view.behind(owner, node.host, owner.process.cwd if name == b'cwd' else None)

    def read_link(self, t: Caller, node: Node) -> bytes:
        t = self._threads[t.tid]
        target = self.follow(t, node)
        if not isinstance(target, Node):
            return target
        return t.view.shown(target.name) if isinstance(target.tree, Nameless) else t.view.path_of(target)

    def content(self, t: Caller, node: Node) -> bytes | None:
        t = self._threads[t.tid]
        if node.host == b'/proc/sys/kernel/hostname' and t.container.hostname:
            return t.container.hostname + b'\n'
        if node.host in _OF_KEYS and t.container.is_confined:
            return b''
        owner, name = _owner(t, node)
        if owner and name in _PRIVATE:
            _check_inspection(t, owner)
        if owner and name in _TEXTS:
            return _TEXTS[name](owner)
        if name in _OF_MOUNTS and t.container.is_confined and _is_of_pause(t, node):  # the shim has the machine's
            return _TEXTS[name](t)
        if owner and name == b'io' and not t.is_in_domain(owner.tid):  # the kernel checks the reader at each read
            return host.read_file(os.fsdecode(node.host))
        reader = t.container if t.container.pids.has_init and not self._whole else None
        if name in _CORRECTED and (reader or (owner and name == b'status')):
            return _CORRECTED[name](host.read_file(os.fsdecode(node.host)), reader, owner)
        if reader and name in _OF_PAUSE and _is_of_pause(t, node):
            return _OF_PAUSE[name]
        path = b'/proc/' + name if name.startswith(b'net/') else node.host  # /proc/net is a link to there
        generate = t.container.pod.generated.get(path)
        return generate(t) if generate else None


def _owner(t: PodThread, node: Node) -> tuple[PodThread | None, bytes]:
    """The traced thread that a file describes, and the file's path in the directory of that thread."""
    found = _OF_PROCESS.match(node.host)
    return (t.container.pod.threads.get(int(found[1])), found[2]) if found else (None, b'')


def _is_of_pause(t: PodThread, node: Node) -> bool:
    """Whether a file of a process describes the pause container, whose part the shim takes."""
    return t.container.is_pause(int(node.host.split(b'/')[2]))


def _check_inspection(t: PodThread, owner: PodThread) -> None:
    """Raise OSError unless a thread may look into another. Even root needs CAP_SYS_PTRACE for another user's."""
    if owner.process is not t.process and not t.user.may_inspect(owner.user):
        raise failure(errno.EACCES)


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
        below = [row for row in machine if mount.host == path and row[4].startswith(path.rstrip(b'/') + b'/')]
        if path == b'/proc':
            yield device, b'/sys', b'/proc/sys', b'ro,relatime', *system
        for row in below:
            # In Docker the machine has a mount at /proc/sys, which would repeat the row above.
            if row is not holder and row[4] != b'/proc/sys':
                yield *row[2:5], b'ro,relatime' if row[5].startswith(b'ro') else options, *row[-3:]


def _mountinfo(t: PodThread) -> bytes:
    lines = (b'%s %s %s %s - %s %s %s\n' % row for row in _mount_rows(t))
    return b''.join(b'%d %d %s' % (at + 2, 2 if at else 1, line) for at, line in enumerate(lines))


def _mounts(t: PodThread) -> bytes:
    rows = _mount_rows(t)
    return b''.join(b'%s %s %s %s 0 0\n' % (source, path, kind, how) for _, _, path, how, kind, source, _ in rows)


_TEXTS: dict[bytes, Callable[[PodThread], bytes]] = {
    b'maps': _maps,
    b'auxv': lambda t: t.process.program.vector if t.process.program else b'',
    b'mountinfo': _mountinfo,
    b'mounts': _mounts,
}
