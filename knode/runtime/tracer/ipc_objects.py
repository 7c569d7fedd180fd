"""The IPC objects that a traced pod has made: shared memory, semaphores and message queues.

They lie in the machine's namespace, so the kernel keeps them after the pod. The tracer removes them at its end. It also
records them in a file, by which the shim or the agent removes them if the tracer has been killed.
Pods that share the objects of their node record them in its directory. They are removed once no tracer uses that
directory any more.
Source: sysvipc(7), mq_overview(7).
"""

import contextlib
import fcntl
import json
import os
from collections.abc import Iterable, Iterator

from kcore.tracing import system
from knode.node.linux import host
from knode.runtime.tracer.held import Held

_FILE = 'ipc.jsonl'
"""Each line is a list: `_scope`, and the two parts of an `IpcObject`."""
_NODE = 'node-ipc'
"""A link from a tracer's directory to that of its node."""
_MEMBERS = 'members'
"""A file in a node's directory, on which each tracer that uses it holds a shared lock."""
TABLE_SUFFIX = '.table'
_VERSION = 1
_OUTDATED_MIN = 64
"""So many lines of removed objects are not worth a new file."""
IPC_RMID = 0

IpcObject = tuple[str, int | str]
"""The call that removes an object, and the object's id or name."""


class IpcObjects:
    """The objects of one pod, or of one node."""

    def __init__(self, directory: str, *, shared: bool = False) -> None:
        """shared: whether other tracers record objects there too."""
        self._is_shared = shared
        self._directory = directory
        self._known: set[IpcObject] = set()
        self._outdated = 0

    def add(self, remover: str, name: int | str) -> None:
        self._read_shared()
        if (remover, name) in self._known:
            return
        self._known.add((remover, name))
        # A full disk must not fail the pod's call. The object is then only known to this process.
        with contextlib.suppress(OSError), open(f'{self._directory}/{_FILE}', 'ab', opener=_private) as file:
            file.write(self._lines([(remover, name)]))

    def discard(self, remover: str, name: int | str) -> None:
        """Forget an object that is gone. The file is rewritten once most of its lines are outdated."""
        self._read_shared()
        self._known.discard((remover, name))
        self._outdated += 1
        if self._is_shared or self._outdated > max(len(self._known), _OUTDATED_MIN):
            self._outdated = 0
            with contextlib.suppress(OSError):  # as in `add`
                host.replace_file(f'{self._directory}/{_FILE}', self._lines(self._known), mode=0o600, sync=False)

    def _read_shared(self) -> None:
        if self._is_shared:
            with contextlib.suppress(FileNotFoundError):  # none has been made yet
                self._known = set(_recorded(self._directory))

    def _lines(self, objects: Iterable[IpcObject]) -> bytes:
        scope = _scope(self._directory)
        return b''.join(b'\n' + json.dumps([scope, remover, name]).encode() for remover, name in objects)

    def remove_all(self) -> None:
        _remove(self._directory, self._known)


def remove_recorded(directory: str) -> None:
    """Remove the objects that a killed tracer with this directory has left behind."""
    with contextlib.suppress(FileNotFoundError):  # most pods have made none
        _remove(directory, list(_recorded(directory)))
    node = f'{directory}/{_NODE}'
    with contextlib.suppress(FileNotFoundError), locked(node):  # and most do not share those of their node
        _remove_if_unused(node)


@contextlib.contextmanager
def locked(node: str) -> Iterator[None]:
    """Keep all others from a node's directory. Raises OSError."""
    held = Held(os.open(node, os.O_RDONLY | os.O_DIRECTORY))
    fcntl.flock(held.fd, fcntl.LOCK_EX)
    try:
        yield
    finally:
        fcntl.flock(held.fd, fcntl.LOCK_UN)


def join(node: str, directory: str) -> Held:
    """Let the tracer with this directory use a node's objects, for as long as it keeps the result. Raises OSError."""
    os.makedirs(node, 0o700, exist_ok=True)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(f'{directory}/{_NODE}')
    os.symlink(os.path.relpath(os.path.realpath(node), directory), f'{directory}/{_NODE}')
    with locked(node):
        _remove_if_unused(node)
        membership = Held(_private(f'{node}/{_MEMBERS}', os.O_RDWR))
        fcntl.flock(membership.fd, fcntl.LOCK_SH)
    return membership


def _remove_if_unused(node: str) -> None:
    members = Held(_private(f'{node}/{_MEMBERS}', os.O_RDWR | os.O_CREAT))
    try:
        fcntl.flock(members.fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return
    for name in os.listdir(node):
        if name.endswith(TABLE_SUFFIX):
            os.unlink(f'{node}/{name}')
    remove_recorded(node)
    fcntl.flock(members.fd, fcntl.LOCK_UN)


def _recorded(directory: str) -> Iterator[IpcObject]:
    lines = host.read_file(f'{directory}/{_FILE}').splitlines()
    here = _scope(directory)
    for line in lines:
        with contextlib.suppress(ValueError):  # a torn line
            match json.loads(line):
                case [scope, 'shmctl' | 'semctl' | 'msgctl' | 'mq_unlink' as remover, int() | str() as name]:
                    if scope == here:
                        yield remover, name


def _remove(directory: str, objects: Iterable[IpcObject]) -> None:
    for remover, name in objects:
        with contextlib.suppress(OSError):  # the pod has removed it
            # The command is the third argument of semctl, and the second of the others.
            system.call(remover, os.fsencode(name) if isinstance(name, str) else name, IPC_RMID, IPC_RMID)
    with contextlib.suppress(FileNotFoundError):
        os.unlink(f'{directory}/{_FILE}')


def _scope(directory: str) -> str:
    """Says where a record holds. Anywhere else, its id may be that of a stranger's object.

    Ids begin anew at each boot and in each namespace. A restarted Docker container can get the number of its former
    namespace, but its process 1 is younger. A copy of the directory belongs to another pod.
    Raises FileNotFoundError where /proc does not tell these apart, as under gVisor. Nothing is recorded there.
    """
    boot = host.read_file('/proc/sys/kernel/random/boot_id').decode().strip()
    namespace = os.readlink('/proc/self/ns/ipc')
    return f'{_VERSION} {boot} {namespace} {host.start_ticks(1)} {os.stat(directory).st_ino}'


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)  # the tracer has no umask
