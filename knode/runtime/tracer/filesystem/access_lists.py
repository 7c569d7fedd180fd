"""Access control lists. The file system of the machine stores them, with the ids that the container has given.

Source: acl(5); the kernel's linux/posix_acl_xattr.h for the layout.
"""

import struct

from knode.runtime.tracer.filesystem.layers import OwnerNote
from knode.runtime.tracer.filesystem.nodes import Node
from knode.runtime.tracer.user import User

ACCESS = 'system.posix_acl_access'
DEFAULT = 'system.posix_acl_default'
_VERSION_BYTES = 4
_ENTRY = struct.Struct('<HHI')
"""A tag, rights, and an id."""
_OWNER = 0x01
_USER = 0x02
_OWNING_GROUP = 0x04
_GROUP = 0x08
_MASK = 0x10
_OTHERS = 0x20


def inherited_mode(directory: Node) -> int | None:
    """The most permission bits that a directory's default list leaves to a new file; None without such a list."""
    value = directory.attribute(DEFAULT)
    if not value:
        return None
    given = {tag: bits for tag, bits, _ in _ENTRY.iter_unpack(value[_VERSION_BYTES:])}
    return int(given[_OWNER] << 6 | given.get(_MASK, given[_OWNING_GROUP]) << 3 | given[_OTHERS])


def grants(node: Node, note: OwnerNote, user: User, wanted: int) -> bool:
    """Whether a file's list gives these rights to a user who is not its owner."""
    mask = note.mode >> 3  # with a list, the bits of the group limit all of its entries
    by_group = False
    for tag, given, number in _ENTRY.iter_unpack(node.attribute(ACCESS)[_VERSION_BYTES:]):
        suffices = not wanted & ~(given & mask)
        if tag == _USER and number == user.uid:
            return suffices
        if (tag == _GROUP and user.is_in(number)) or (tag == _OWNING_GROUP and user.is_in(note.gid)):
            by_group |= suffices
    return by_group
