"""A container's /dev/pts: the machine's, with only the terminals that the container has made or was started with.

Source: pts(4).
"""

import contextlib
import os
from stat import S_IFCHR

from knode.runtime.tracer.filesystem.nodes import Caller, Entry, Node, Tree
from knode.runtime.tracer.held import Held

PTS = b'/dev/pts'
MASTER = b'ptmx'


class Terminals:
    """The terminals of one container. Each is held, since the kernel gives the number of a closed one to anybody."""

    def __init__(self) -> None:
        self._held: dict[bytes, Held] = {}

    def add(self, name: bytes, path: bytes) -> None:
        """Note the terminal at a path of the machine. Raises OSError."""
        self._held = {known: self._held[known] for known in self.names()}
        self._held[name] = Held(os.open(path, os.O_PATH))

    def add_streams(self, pid: int) -> None:
        """Note the terminals among the standard streams of a process that enters the container. Raises OSError."""
        for link in (b'/proc/%d/fd/%d' % (pid, fd) for fd in range(3)):
            with contextlib.suppress(FileNotFoundError):  # the stream is closed
                directory, name = os.path.split(os.readlink(link))
                if directory == PTS and name.isdigit():
                    self.add(name, link)

    def get(self, name: bytes) -> Held | None:
        """The terminal with this name, unless its master has been closed."""
        held = self._held.get(name)
        return held if held and os.fstat(held.fd).st_nlink else None

    def names(self) -> list[bytes]:
        return list(filter(self.get, self._held))


class Pts(Tree):
    """A mount of /dev/pts."""

    is_for_listing = True
    hides_entries = True

    def __init__(self, terminals: Terminals) -> None:
        super().__init__(read_only=True)
        self.terminals = terminals

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        is_shown = name == MASTER or self.terminals.get(name)
        return Node(self, directory, name, b'%s/%s' % (PTS, name), S_IFCHR if is_shown else 0)

    def is_plain(self, directory: Node) -> bool:
        return False

    def entries(self, t: Caller, directory: Node) -> list[Entry]:
        return [(name, S_IFCHR, 1) for name in (MASTER, *self.terminals.names())]
