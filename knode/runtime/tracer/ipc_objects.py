"""The IPC objects that a traced pod has made: shared memory, semaphores and message queues.

They lie in the machine's namespace, so the kernel keeps them after the pod. The tracer removes them at its end. It also
records them in a file, by which the shim or the agent removes them if the tracer has been killed.
Source: sysvipc(7), mq_overview(7).
"""

import contextlib
import json
import os
from collections.abc import Iterable, Iterator

from kcore.tracing import system
from knode.node.linux import host

_FILE = 'ipc.jsonl'
"""Each line is a list: `_scope`, and the two parts of an `IpcObject`."""
_VERSION = 1
_OUTDATED_MIN = 64
"""So many lines of removed objects are not worth a new file."""
IPC_RMID = 0

IpcObject = tuple[str, int | str]
"""The call that removes an object, and the object's id or name."""


class IpcObjects:
    """The objects of one pod."""

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self._known: set[IpcObject] = set()
        self._outdated = 0

    def add(self, remover: str, name: int | str) -> None:
        if (remover, name) in self._known:
            return
        self._known.add((remover, name))
        # A full disk must not fail the pod's call. The object is then only known to this process.
        with contextlib.suppress(OSError), open(f'{self._directory}/{_FILE}', 'ab', opener=_private) as file:
            file.write(self._lines([(remover, name)]))

    def discard(self, remover: str, name: int | str) -> None:
        """Forget an object that is gone. The file is rewritten once most of its lines are outdated."""
        self._known.discard((remover, name))
        self._outdated += 1
        if self._outdated > max(len(self._known), _OUTDATED_MIN):
            self._outdated = 0
            with contextlib.suppress(OSError):  # as in `add`
                host.replace_file(f'{self._directory}/{_FILE}', self._lines(self._known), mode=0o600, sync=False)

    def _lines(self, objects: Iterable[IpcObject]) -> bytes:
        scope = _scope(self._directory)
        return b''.join(b'\n' + json.dumps([scope, remover, name]).encode() for remover, name in objects)

    def remove_all(self) -> None:
        _remove(self._directory, self._known)


def remove_recorded(directory: str) -> None:
    """Remove the objects that a killed tracer with this directory has left behind."""
    with contextlib.suppress(FileNotFoundError):  # most pods have made none
        _remove(directory, list(_recorded(directory)))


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
