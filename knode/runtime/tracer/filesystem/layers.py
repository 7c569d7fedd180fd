"""The form of a layer on disk, which needs neither device nodes nor extended attributes nor a second user id.

Whiteouts are empty files with the names that they have in a layer's archive. Every file belongs to the real user, who
can read and write it. Other owners and modes are listed in one file of notes.
Source: OCI image-spec layer.md.
"""

import json
import os
import stat
from collections.abc import Mapping
from typing import NamedTuple

from knode.node.linux import host

WHITEOUT_PREFIX = '.wh.'
OPAQUE_MARKER = '.wh..wh..opq'
NOTES_FILE = '.wh..wh.notes'
CAPABILITY = 'user.kubeling.capability'
"""The extended attribute that stands for `security.capability`, which only root can set."""
UNKNOWN_ID = -1
"""The user or group of a file whose owner is unknown. Such a file seems to belong to the process that asks."""
UNKNOWN_OWNER = 'unknown owner'
"""What the tracer reports, in place of a refused call, when a container has relied on that in a volume."""


class OwnerNote(NamedTuple):
    """The owner and the permission bits that a file has for a container."""

    uid: int
    gid: int
    mode: int


def disk_mode(mode: int) -> int:
    """The permission bits on disk for a file with this `st_mode`."""
    if stat.S_ISDIR(mode):
        return stat.S_IMODE(mode) | stat.S_IRWXU
    return mode & 0o1777 | stat.S_IRUSR | stat.S_IWUSR


def read_notes(layer: str) -> dict[str, OwnerNote]:
    """The notes of a layer, by absolute path in the image."""
    try:
        listed = json.loads(host.read_file(f'{layer}/{NOTES_FILE}'))
    except FileNotFoundError:
        return {}
    return {path: OwnerNote(*note) for path, note in listed.items()}


def write_notes(layer: str, notes: Mapping[str, OwnerNote]) -> None:
    if notes or os.path.lexists(f'{layer}/{NOTES_FILE}'):
        host.replace_file(f'{layer}/{NOTES_FILE}', json.dumps(notes, sort_keys=True).encode(), mode=0o644, sync=False)
