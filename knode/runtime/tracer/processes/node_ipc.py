"""The IPC objects that the pods with `hostIPC` share on a private node.

Each pod has its own tracer, so the tables lie in files, and a tracer reads and writes them under a lock. An object
lasts until the last such pod of the node has ended. See `ipc_objects.join`.
"""

import contextlib
import json
import os
import zlib
from collections.abc import Iterator

from knode.node.linux import host
from knode.runtime.tracer import ipc_objects
from knode.runtime.tracer.ipc_objects import IpcObjects
from knode.runtime.tracer.processes.ipc_namespace import IPC_PRIVATE, IpcTable, Permissions, SystemVObject


class NodeIpc:
    """One tracer's part in the objects of its node."""

    def __init__(self, directory: str, pod: str) -> None:
        """directory: the node's. pod: the tracer's. Raises OSError."""
        self._directory = directory
        self.membership = ipc_objects.join(directory, pod)
        self.tag = zlib.crc32(os.fsencode(directory))
        """Sets the names of the node's POSIX queues apart."""

    @contextlib.contextmanager
    def objects(self) -> Iterator[IpcObjects]:
        """The record of all objects, which no other tracer changes meanwhile. Raises OSError."""
        with ipc_objects.locked(self._directory):
            yield IpcObjects(self._directory, shared=True)

    @contextlib.contextmanager
    def table(self, kind: str) -> Iterator[IpcTable]:
        """The System V objects of one kind, which no other tracer changes meanwhile. Raises OSError."""
        path = f'{self._directory}/{kind}{ipc_objects.TABLE_SUFFIX}'
        with self.objects() as objects:
            table = IpcTable(kind, objects)
            with contextlib.suppress(FileNotFoundError):  # no pod has made one yet
                _fill(table, host.read_file(path))
            before = _text(table)
            try:
                yield table
            finally:
                if (after := _text(table)) != before:
                    host.replace_file(path, after, mode=0o600, sync=False)


def _text(table: IpcTable) -> bytes:
    rows = [(number, found.permissions, found.size, found.creator) for number, found in table.objects.items()]
    return json.dumps([rows, list(table.removed)]).encode()


def _fill(table: IpcTable, text: bytes) -> None:
    rows, removed = json.loads(text)
    table.removed.extend(removed)
    for number, fields, size, creator in rows:
        permissions = Permissions(*fields)
        table.objects[number] = SystemVObject(permissions, size, creator)
        if permissions.key != IPC_PRIVATE:
            table.by_key[permissions.key] = number
