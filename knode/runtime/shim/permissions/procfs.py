"""The /proc of a checked container. The files of a traced process belong to its user, and `status` has its ids.

All other files are left to the kernel, and so are the links of any process but the caller's own.
Source: proc(5).
"""

import os
import re
from stat import S_IFLNK, S_IMODE

from knode.node.linux import host
from knode.runtime.shim.permissions.threads import CheckedContainer, CheckedThread
from knode.runtime.shim.permissions.view import LeftToKernel
from knode.runtime.tracer.files import process_status
from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.nodes import Caller, Node, Tree

_TOP_INODE = 1
_TASK = re.compile(rb'/task/\d+')


class OtherContent(Exception):
    """A thread opens a file, and is to read `text` in place of the kernel's."""

    def __init__(self, text: bytes) -> None:
        super().__init__()
        self.text = text


class Proc(Tree):
    """A mount of /proc. Without a container, it may show any PID namespace."""

    def __init__(self, container: CheckedContainer | None = None) -> None:
        super().__init__(read_only=False)
        self._container = container

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        assert isinstance(t, CheckedThread)
        if not self._container or directory.inode != _TOP_INODE:
            raise LeftToKernel
        pids = self._container.pids
        path = directory.host + b'/' + name
        if name in {b'self', b'thread-self'} and t.number:
            node = Node(self, directory, name, path, S_IFLNK)
            node.link = b'%d' % (t.number if t.tid == t.process.pid else pids.shown(t.process.pid))
            node.link += b'' if name == b'self' else b'/task/%d' % t.number
            return node
        owner = pids.traced(int(name)) if name.isdigit() else None
        if owner is None:
            raise LeftToKernel
        return _ProcessFiles(owner, path).child(t, directory, name)


class _ProcessFiles(Tree):
    """The directory of a traced process, for one lookup."""

    def __init__(self, owner: CheckedThread, top: bytes) -> None:
        super().__init__(read_only=False)
        self._owner = owner
        self._top = top

    def _thread_and_name(self, node: Node) -> tuple[CheckedThread, bytes]:
        """The thread that a file describes, and the rest of its path after that thread's directory."""
        rest = node.host.removeprefix(self._top)
        task = _TASK.match(rest)
        if not task:
            return self._owner, rest
        thread = self._owner.container.pids.traced(int(task[0].rpartition(b'/')[2]))
        return thread or self._owner, rest[task.end() :]

    def note(self, host: bytes, found: os.stat_result) -> OwnerNote:
        uids, gids = self._owner.user.ids
        return OwnerNote(uids.effective, gids.effective, S_IMODE(found.st_mode))

    def follow(self, t: Caller, node: Node) -> Node:
        assert isinstance(t, CheckedThread)
        thread, name = self._thread_and_name(node)
        if thread.process.pid != t.process.pid:
            raise LeftToKernel
        return t.view.behind(t, b'/proc/%d%s' % (thread.tid, name))

    def content(self, t: Caller, node: Node) -> None:
        thread, name = self._thread_and_name(node)
        if name == b'/status':
            raise OtherContent(process_status.status(host.read_file(os.fsdecode(node.host)), None, thread))
