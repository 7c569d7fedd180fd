"""A traced thread as the handler of a call sees it, with the process, container and pod that it belongs to."""

import contextlib
import errno
import json
import os
import zlib
from collections.abc import Callable
from stat import S_IFDIR

from kcore.tracing import thread
from kcore.tracing.answers import Answer
from kcore.tracing.system import (
    AT_EMPTY_PATH,
    AT_FDCWD,
    AT_SYMLINK_NOFOLLOW,
    failure,
    status_field,
)
from knode.node.linux import host
from knode.runtime.tracer.filesystem import access_lists, protections
from knode.runtime.tracer.filesystem.layers import UNKNOWN_ID, UNKNOWN_OWNER, OwnerNote
from knode.runtime.tracer.filesystem.nodes import Node, Tree
from knode.runtime.tracer.filesystem.notes import Notes
from knode.runtime.tracer.filesystem.terminals import Terminals
from knode.runtime.tracer.filesystem.view import View
from knode.runtime.tracer.filesystem.volumes import VolumeNotes
from knode.runtime.tracer.held import Held
from knode.runtime.tracer.loader import launcher
from knode.runtime.tracer.loader.launches import Launch, Program
from knode.runtime.tracer.pid_namespace import PidNamespace
from knode.runtime.tracer.settings import Settings
from knode.runtime.tracer.user import CAP_DAC_OVERRIDE, CAP_DAC_READ_SEARCH, User

Handler = Callable[['PodThread'], Answer]
Content = Callable[['PodThread'], bytes]
"""Generates a file for the thread that opens it."""
_FORMS_OF_CWD = (AT_FDCWD & 0xFFFFFFFF, AT_FDCWD)
"""How AT_FDCWD usually stands in a register. Nearly every path comes with it, so it is not converted."""


class Pod:
    """What the containers of one tracer share."""

    def __init__(self, directory: bytes, reports: int) -> None:
        self.descriptors = b'/proc/%d/fd/' % os.getpid()
        """The start of each path through a descriptor of the tracer."""
        self.directory = directory
        self.reports = reports
        self.launcher = directory + b'/launcher'
        self.tag = zlib.crc32(directory)
        """Sets the pod's names apart where all processes of the machine share one space of names."""
        self.threads: dict[int, PodThread] = {}
        self.shim = os.getppid()
        """The pid of the tracer's parent, which is also that of each container's first process."""
        self.volume_notes = VolumeNotes()
        self.generated: dict[bytes, Content] = {}
        """The files that describe the pod in place of the machine, by their paths.

        One in /proc replaces a file that the machine has. Those in /sys/class/net are all that this directory shows.
        """


class Container:
    """A first process and all that run beside it, with one view of the files."""

    def __init__(self, pod: Pod, name: str, settings: Settings, first: int, pids: PidNamespace) -> None:
        self.pod = pod
        self.name = name
        self.settings = settings
        self.first = first
        """The pid of its first process."""
        self.pids = pids
        self.hostname = settings.hostname.encode()
        self.owners = settings.owners
        self.is_confined = settings.is_confined
        self.grants: list[tuple[Held, int]] = []
        """The files that the kernel allows it, with the rights of Landlock. Empty if the kernel checks none."""
        self.trees: set[Tree] = set()
        """Those of its mounts. Through /proc it can reach those of other containers."""
        self.terminals = Terminals()
        self.notes = Notes()
        self.directory = b'%s/%d-%d' % (pod.directory, first, host.wall_ns())
        """Holds its /dev and the other files that the tracer makes up."""
        self.ended = False
        self.view: View
        self._reported: set[str] = set()

    def report(self, call: str) -> None:
        """Tell the tracer's parent, once, that the container has made a call that is not supported."""
        if call not in self._reported:
            self._reported.add(call)
            with contextlib.suppress(BlockingIOError):  # the parent does not read reports
                os.write(self.pod.reports, json.dumps([self.name, call]).encode() + b'\n')

    def _shows(self, t: PodThread | None) -> bool:
        return t is not None and (t.container.pids is self.pids or self.settings.share_pids)

    def processes(self) -> set[int]:
        """The running processes that the container sees."""
        traced = {t.process.pid for t in self.pod.threads.values() if self._shows(t)}
        return traced | {self.pod.shim} if self.is_pause(self.pod.shim) else traced

    def is_pause(self, pid: int) -> bool:
        """Whether a process is the shim, and the container sees that as its process 1."""
        return self.pids.kind == 'pod' and pid == self.pids.init

    def sees(self, pid: int) -> bool:
        """Whether the container sees a process or thread. One that has ended is seen until its parent waits for it."""
        if self.pids.kind == 'machine' or self.is_pause(pid):
            return True
        threads = self.pod.threads
        return self._shows(threads.get(pid) or threads.get(status_field(pid, b'PPid')))

    def shown_parent(self, pid: int, parent: int) -> int:
        """The id that the container sees for the parent of a process. One outside the container has the id 0."""
        if not self.pids.has_init or parent in self.pod.threads:
            return self.pids.shown(parent)
        t = self.pod.threads.get(pid)
        is_orphan = t is not None and not t.process.has_entered  # the shim reaps it in place of process 1
        return 1 if is_orphan else 0


class PodMemory(thread.Memory):
    """An address space, with the slots that the launcher has mapped into it."""

    def __init__(self) -> None:
        super().__init__()
        self.free: list[int] = []
        """The slots of threads that have ended."""
        self._used = 0

    def take_slot(self) -> int:
        if self.free:
            return self.free.pop()
        if self._used == launcher.SLOTS_MAX:
            raise failure(errno.ENOMEM)
        self._used += 1
        return launcher.SLOTS + (self._used - 1) * launcher.SLOT_BYTES


class Process:
    """What the threads of a process share."""

    def __init__(
        self, pid: int, umask: int, domain: int, cwd: Node | None = None, program: Program | None = None
    ) -> None:
        self.pid = pid
        self.domain = domain
        """Equal for the descendants of one process that has entered a container. They share a domain of Landlock."""
        self.senders: dict[int, PodThread] = {}
        """By signal: the thread for which the tracer has last sent it to this process."""
        self.umask = umask
        self.cwd = cwd
        self.program = program
        self.dumpable = 1
        self.has_entered = False
        """Whether the shim has started it, as the first process of a container or for an exec command."""


class PodThread(thread.Thread):
    """A thread of a container, with its user and its view of the files."""

    memory: PodMemory

    def __init__(self, tid: int, container: Container, process: Process, memory: PodMemory, user: User) -> None:
        super().__init__(tid, memory, launcher.SLOT_BYTES)
        self.container = container
        self.view: View
        self.process = process
        self.user = user
        self.is_suspended = False
        """Whether job control has stopped it."""
        self.listings: dict[tuple[int, int], list[tuple[int, bytes, int, int]]] = {}
        """The entries of the directories that it has partly read, by descriptor and offset."""
        self.last_opened: Node | None = None
        """The file of the image that it has opened last. The kernel may not have made that call yet."""
        self.launch: Launch | None = None
        """Its latest exec. This keeps the files open that the launcher has yet to map."""

    @property
    def cwd(self) -> Node | None:
        return self.process.cwd

    def take_slot(self) -> int:
        return self.memory.take_slot()

    def leave_memory(self) -> None:
        """Give its slot back. After an exec, the parent of a vfork lives on in that memory."""
        if self.slot:
            self.memory.free.append(self.slot)
            self.slot = 0

    def is_in_domain(self, tid: int) -> bool:
        """Whether the kernel lets it signal and inspect another thread. Otherwise the tracer has to do that for it."""
        other = self.container.pod.threads.get(tid)
        return not self.container.is_confined or (other is not None and other.process.domain == self.process.domain)

    def check_inspection(self, tid: int) -> None:
        """Raise OSError if a thread has the memory and the descriptors of the shim, or is not the pod's.

        A process that enters a container is a copy of the shim until its first exec.
        """
        other = self.container.pod.threads.get(tid)
        if not (self.is_in_domain(tid) or (other and other.process.program) or self.container.pids.kind == 'machine'):
            raise failure(errno.EACCES)

    # --- files: all methods raise OSError

    def check_search(self, directory: Node) -> None:
        if not self.container.owners:
            directory.searchable = True
        elif directory.tree.remembers or not self.user.effective & CAP_DAC_OVERRIDE:
            note = directory.note or directory.read_note()
            if note.mode & 0o111 == 0o111:
                directory.searchable = directory.note is not None
            elif not self.user.effective & CAP_DAC_OVERRIDE:
                self.check_mode(directory, note, os.X_OK)

    def check_protection(self, node: Node) -> None:
        if self.container.owners:
            protections.check(node, self.user.uid)

    def check_mode(self, node: Node, note: OwnerNote, wanted: int) -> None:
        """Check rights, which are those of access(2), for a thread without CAP_DAC_OVERRIDE."""
        mode = note.mode
        user = self.user
        of_owner = mode >> 6
        of_other = mode >> 3 if note.gid == user.gid or note.gid in user.groups else mode
        if not wanted & ~(of_owner & of_other):  # the usual case, in which the owner does not matter
            return
        only_reads = wanted == os.R_OK or (node.kind == S_IFDIR and not wanted & os.W_OK)
        if only_reads and user.effective & CAP_DAC_READ_SEARCH:
            return
        if self.is_owner(node, note):
            is_allowed = not wanted & ~of_owner
        else:
            is_allowed = not wanted & ~of_other or access_lists.grants(node, note, user, wanted)
        if not is_allowed:
            raise failure(errno.EACCES)

    def is_owner(self, node: Node, note: OwnerNote) -> bool:
        """Whether a file counts as the thread's own. The pod gets a warning if that is only assumed."""
        if note.uid == self.user.uid or not self.container.owners:
            return True
        if note.uid == UNKNOWN_ID and node.tree.has_data:
            self.container.report(UNKNOWN_OWNER)
        return note.uid == UNKNOWN_ID

    def descriptor(self, fd: int) -> bytes:
        """What the machine's /proc says that a descriptor is."""
        try:
            return os.readlink(b'/proc/%d/fd/%d' % (self.tid, fd))
        except FileNotFoundError:
            raise failure(errno.EBADF) from None

    def directory(self, position: int) -> int:
        """The descriptor that the path at a position is relative to. It precedes any path but a first argument."""
        if not position or self.arguments[position - 1] in _FORMS_OF_CWD:
            return AT_FDCWD
        return self.integer(position - 1)

    def existing(self, position: int, flags: int = 0) -> Node:
        """The file that the path at a position names. flags: those of a call such as fstatat."""
        path = self.text(position)
        if not path and flags & AT_EMPTY_PATH:
            return self.view.opened(self, self.directory(position))
        node = self.view.find(self, self.directory(position), path, not flags & AT_SYMLINK_NOFOLLOW)
        if not node.kind:
            raise failure(errno.ENOENT)
        return node
