"""A directory of /sys that has only the files which the tracer generates for its pod. See `Pod.generated`."""

import os
from stat import S_IFDIR

from knode.runtime.tracer.filesystem.nodes import Caller, Node, Tree
from knode.runtime.tracer.threads import Pod

INTERFACES = b'/sys/class/net'


class Generated(Tree):
    """Shows the generated files below one path. Empty files in a directory of the tracer give them names and modes."""

    def __init__(self, pod: Pod, path: bytes, host: bytes) -> None:
        super().__init__(read_only=True)
        self._pod = pod
        self._path = path
        self._is_filled = False
        self.root = Node(self, None, b'', host, S_IFDIR)

    def _fill(self) -> None:
        """Create the empty files. This waits for the first look, because most containers never take one."""
        if self._is_filled:
            return
        for path in self._pod.generated:
            if path.startswith(self._path + b'/'):
                host = self.root.host + path.removeprefix(self._path)
                os.makedirs(os.path.dirname(host), 0o755, exist_ok=True)
                os.close(os.open(host, os.O_CREAT, 0o444))
        self._is_filled = True

    def child(self, t: Caller, directory: Node, name: bytes) -> Node:
        self._fill()
        return super().child(t, directory, name)

    def is_plain(self, directory: Node) -> bool:
        self._fill()
        return super().is_plain(directory)

    def content(self, t: Caller, node: Node) -> bytes | None:
        generate = self._pod.generated.get(self._path + node.host.removeprefix(self.root.host))
        return generate(self._pod.threads[t.tid]) if generate else None
