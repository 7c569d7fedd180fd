"""Unpack, read and write the layers of an image.

An archive is read by `TarReader` from a `LayerStream`, within `limits`, and an `Applier` writes its entries into a
`Root`. `changes` lists what an unpacked layer has changed. That layer has one of two forms: the upper directory of
overlayfs, or a plain directory with a file of notes, which the tracer runs.
"""

from knode.images.layers import changes, limits
from knode.images.layers.apply import Applier, open_new
from knode.images.layers.changes import DirectoryChanges
from knode.images.layers.errors import LayerError
from knode.images.layers.operations import open_root
from knode.images.layers.overlay import FILES, WORK, sync_file_system
from knode.images.layers.plain import PlainRoot
from knode.images.layers.roots import DirectoryRoot, Owner, Root, failure
from knode.images.layers.stream import CHUNK_BYTES, LayerStream
from knode.images.layers.tar import BLOCK, TarEntry, TarReader
from knode.images.layers.tree import remove

__all__ = [
    'BLOCK',
    'CHUNK_BYTES',
    'FILES',
    'WORK',
    'Applier',
    'DirectoryChanges',
    'DirectoryRoot',
    'LayerError',
    'LayerStream',
    'Owner',
    'PlainRoot',
    'Root',
    'TarEntry',
    'TarReader',
    'changes',
    'failure',
    'limits',
    'open_new',
    'open_root',
    'remove',
    'sync_file_system',
]
