"""Copy unpacked files with their marks: the attributes and notes that stand for owners, whiteouts and capabilities.

`plain` and `plain_notes` are the tracer's form of a layer. A saved cluster translates it to that of overlayfs.
"""

from knode.images.layers import plain
from knode.images.layers.checksum import checksum
from knode.images.layers.overlay import OPAQUE_XATTR
from knode.images.layers.roots import CAPABILITY, OVERLAY_XATTRS, OWNER
from knode.runtime.shim.contract import UNOWNED_FOR_ROOT, UNOWNED_XATTR
from knode.runtime.tracer.filesystem import layers as plain_notes
from knode.runtime.tracer.filesystem.layers import NOTES_FILE, OPAQUE_MARKER, WHITEOUT_PREFIX, OwnerNote, write_notes

__all__ = [
    'CAPABILITY',
    'NOTES_FILE',
    'OPAQUE_MARKER',
    'OPAQUE_XATTR',
    'OVERLAY_XATTRS',
    'OWNER',
    'UNOWNED_FOR_ROOT',
    'UNOWNED_XATTR',
    'WHITEOUT_PREFIX',
    'OwnerNote',
    'checksum',
    'plain',
    'plain_notes',
    'write_notes',
]
