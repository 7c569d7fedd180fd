"""The operations on unpacked layers. `unpacker` runs each in a child process, whose root directory it may change."""

import os
import resource
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from typing import NamedTuple

from knode.images.layers import overlay
from knode.images.layers.apply import Applied, Applier
from knode.images.layers.checksum import checksum
from knode.images.layers.conversion import UnpackedLayer
from knode.images.layers.errors import LayerError
from knode.images.layers.plain import PlainRoot
from knode.images.layers.roots import Root
from knode.images.layers.stream import LayerStream
from knode.images.layers.tar import TarReader
from knode.images.layers.tree import remove
from knode.node.linux.userns import UserIdMode

MEMORY_BYTES_MAX = 512 << 20
"""Limit of the address space while a layer is unpacked. Python itself takes about 50 MiB."""


class Unpacking(NamedTuple):
    """A request to unpack the file `blob` into the directory `draft`."""

    ids: UserIdMode
    blob: str
    diff_id: str
    draft: str
    layers: str
    """The directory that contains the lower layers."""
    below: Sequence[str]
    """The names of the lower layers, topmost first."""
    bytes_max: int
    entries_max: int


def open_root(ids: UserIdMode, draft: str, layers: str, below: Sequence[str]) -> Root:
    """Put a new layer in `draft` on top of others. With namespaces this changes the root directory of the process.

    below:  the names of the lower layers in the directory `layers`, topmost first.
    """
    if ids is UserIdMode.TRACED:
        os.umask(0)
        os.mkdir(f'{draft}/{overlay.FILES}', 0o755)
        return PlainRoot([f'{layers}/{name}/{overlay.FILES}' for name in below], f'{draft}/{overlay.FILES}')
    os.chdir(layers)
    overlay.enter(draft, below)
    return Root()


def unpack(request: Unpacking) -> dict[str, int]:
    """Unpack a layer, and return its statistics and its checksum."""
    draft = os.open(request.draft, os.O_RDONLY | os.O_DIRECTORY)
    with _limited(), open(request.blob, 'rb') as packed:
        stream = LayerStream(packed, request.bytes_max)
        root = open_root(request.ids, request.draft, request.layers, request.below)
        reader = TarReader(stream)
        applied = Applier(root, request.entries_max).apply(reader)
        reader.drain()
        root.finish()
    if stream.diff_id != request.diff_id:
        raise LayerError(f'the unpacked layer is {stream.diff_id} instead of {request.diff_id}')
    return _complete(draft, applied)


def convert(
    old: str, old_ids: UserIdMode, *, ids: UserIdMode, draft: str, layers: str, below: Sequence[str]
) -> dict[str, int]:
    """Like `unpack`, but read the layer from the directory `old`, in which it has the other form."""
    opened = os.open(draft, os.O_RDONLY | os.O_DIRECTORY)
    entries = UnpackedLayer(old, old_ids)
    root = open_root(ids, draft, layers, below)
    applied = Applier(root, sys.maxsize).apply(entries)
    root.finish()
    return _complete(opened, applied)


def _complete(draft: int, applied: Applied) -> dict[str, int]:
    os.fchdir(draft)
    remove(overlay.WORK)
    overlay.sync_file_system(draft)
    return asdict(applied) | {'checksum': checksum(overlay.FILES)}


@contextmanager
def _limited() -> Iterator[None]:
    """Limit the memory of this process, and refuse a layer that exhausts it or the stack."""
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        yield
    except MemoryError:
        raise LayerError(f'the layer needs more than {MEMORY_BYTES_MAX >> 20} MiB of memory to unpack') from None
    except RecursionError:
        depth = sys.getrecursionlimit()
        raise LayerError(f'the layer nests directories about {depth} deep, which is the limit') from None


def check(directory: str) -> int:
    """Compute the checksum of the layer in a directory."""
    os.chdir(directory)
    return checksum(overlay.FILES)


def delete(paths: Sequence[str]) -> int:
    """Remove directory trees, and return the bytes freed."""
    return sum(map(remove, paths))


def probe(draft: str) -> None:
    """Test that overlays work in a directory: mount one, and replace a lower directory, which takes an attribute."""
    os.chdir(draft)
    if not overlay.has_attributes('.'):
        raise LayerError('its file system has no extended attributes')
    os.makedirs(f'below/{overlay.FILES}/replaced')
    overlay.enter('.', ['below'])
    os.rmdir('replaced')
    os.mkdir('replaced')
